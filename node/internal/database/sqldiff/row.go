package sqldiff

import (
	"fmt"
	"slices"
	"strings"
)

// decide says what is done about a row that the kept copy has otherwise than the branch
// point. Nil is no row.
func (t *tableDiff) decide(key, kept, was, now []any) {
	if sameRow(kept, now) {
		return // both sides did the same
	}
	f := t.found
	switch {
	case kept == nil:
		f.Now++
	case now == nil:
		f.Kept++
	default:
		f.Changed++
	}
	// Two sides that add rows to a table without a key give them the same rowid.
	beside := t.hidden && was == nil && now != nil && !t.blind
	adds := kept != nil && was == nil && now == nil || beside
	if t.gone || !adds && (t.blind || !sameRow(was, now)) {
		if kept != nil && was == nil && now != nil {
			t.taken[t.row(key)] = true
		}
		t.tell(key, kept, was, now)
		return
	}
	if t.shown++; t.shown > t.limit {
		f.LeftOut++
		return
	}
	s := &step{found: f, when: inserts, row: t.row(key), parents: t.parents(kept)}
	switch {
	case beside:
		s.sql = t.insert(nil, kept)
	case adds:
		if s.sql = t.insert(key, kept); t.hidden {
			s.instead = t.insert(nil, kept)
		}
	case kept == nil:
		s.when, s.sql = deletes, t.delete(key, was)
	default:
		s.when, s.sql = updates, t.update(key, kept, was)
		if t.whole {
			s.apart = func() (string, string) { return t.delete(key, was), t.insert(key, kept) }
		}
	}
	t.steps = append(t.steps, s)
}

// tell writes both sides of a row, of which it is not known here which is right.
func (t *tableDiff) tell(key, kept, was, now []any) {
	if !t.blind {
		t.found.Conflicts++
	}
	if t.told++; t.told > t.limit {
		t.found.LeftOut++
		return
	}
	table := identifier(t.found.Name)
	switch {
	case t.gone && kept != nil:
		t.note("table %s is not there now; in quarantine: %s;", table, t.insert(key, kept))
	case t.gone:
		t.note("table %s is not there now; in quarantine a row was deleted: %s", table, t.where(key))
	case kept == nil && t.blind:
		t.note("only now: %s;", t.insert(key, now))
	case kept == nil:
		t.note("deleted in quarantine, but changed since: %s;", t.insert(key, now))
	case now == nil:
		t.note("changed in quarantine, but deleted since: %s;", t.insert(key, kept))
	case was == nil && !t.blind:
		t.note("both sides added a row to %s, %s\n  now: %s;\n  in quarantine: %s;", table, t.where(key), t.insert(key, now),
			t.insert(key, kept))
	default:
		a, b := t.assignments(kept, now)
		who := "both sides changed a row"
		if t.blind {
			who = "a row is otherwise now"
		}
		t.note("%s of %s, %s\n  now: %s\n  in quarantine: %s", who, table, t.where(key), strings.Join(b, ", "),
			strings.Join(a, ", "))
	}
}

// reference is a row as others refer to it: by its table and key.
type reference struct{ table, key string }

// row returns how others refer to the row of a key, if they can.
func (t *tableDiff) row(key []any) reference {
	if len(key) != 1 || t.hidden {
		return reference{}
	}
	return reference{folded(t.found.Name), literal(key[0])}
}

// parents returns the rows to which one refers.
func (t *tableDiff) parents(row []any) (all []reference) {
	for i, c := range t.columns {
		if parent := t.links[folded(c)]; parent != "" && row != nil && row[i] != nil {
			all = append(all, reference{parent, literal(row[i])})
		}
	}
	return all
}

// assignments returns the columns in which two rows differ, as each has them.
func (t *tableDiff) assignments(a, b []any) (ofA, ofB []string) {
	for i, c := range t.columns {
		if !same(a[i], b[i]) {
			ofA = append(ofA, identifier(c)+" = "+literal(a[i]))
			ofB = append(ofB, identifier(c)+" = "+literal(b[i]))
		}
	}
	return ofA, ofB
}

func (t *tableDiff) update(key, kept, was []any) string {
	set, _ := t.assignments(kept, was)
	return fmt.Sprintf("UPDATE %s SET %s WHERE %s", identifier(t.found.Name), strings.Join(set, ", "),
		t.where(key, t.still(was, func(i int) bool { return !same(kept[i], was[i]) })...))
}

func (t *tableDiff) delete(key, was []any) string {
	return fmt.Sprintf("DELETE FROM %s WHERE %s", identifier(t.found.Name),
		t.where(key, t.still(was, func(int) bool { return true })...))
}

// insert writes the statement that makes a row. A rowid that is no column goes
// with it, so that the same row is meant.
func (t *tableDiff) insert(key, row []any) string {
	columns, values := quoted(t.columns), slices.Clone(row)
	if t.hidden && key != nil {
		columns, values = slices.Insert(columns, 0, t.key[0]), slices.Insert(values, 0, key[0])
	}
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = literal(v)
	}
	return fmt.Sprintf("INSERT INTO %s(%s) VALUES(%s)", identifier(t.found.Name), strings.Join(columns, ", "),
		strings.Join(texts, ", "))
}

// where picks the row of a key, if more is true of it.
func (t *tableDiff) where(key []any, more ...string) string {
	tests := make([]string, len(key), len(key)+len(more))
	for i, v := range key {
		tests[i] = t.key[i] + " IS " + literal(v)
	}
	return joined(append(tests, more...), " AND ")
}

// still returns what is true of a row as long as nobody changes it. Where columns are
// collated, that may be less than every letter.
func (t *tableDiff) still(was []any, matters func(i int) bool) (tests []string) {
	for i, c := range t.columns {
		inKey := slices.ContainsFunc(t.key, func(k string) bool { return folded(k) == folded(identifier(c)) })
		if matters(i) && !inKey && exact(was[i]) {
			tests = append(tests, identifier(c)+" IS "+literal(was[i]))
		}
	}
	return tests
}
