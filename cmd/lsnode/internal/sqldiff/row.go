package sqldiff

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// decide handles one row that was changed in the quarantined copy. It generates a statement that reapplies the
// change. If that is unsafe, for example because the current database has also changed the row, it generates a
// comment instead. It generates nothing if the current database already has the change. Rows beyond
// Options.Limit are only counted.
//
// The arguments are the row's versions in the quarantined copy (kept), in the current database (now), and in
// their last common state (was). A version is nil if the row does not exist there.
func (t *tableDiff) decide(key, kept, was, now []any) {
	if sameRow(kept, now) {
		// The row is identical in the quarantined copy and the current database, so there is nothing to
		// recover.
		return
	}
	f := t.stats
	switch {
	case kept == nil:
		f.Now++
	case now == nil:
		f.Kept++
	default:
		f.Changed++
	}
	// This code restores rows that a failover discarded. In a table without a primary key, the current database
	// may have reused such a row's rowid for an unrelated new row. In that case, insert the discarded row under
	// a new rowid.
	rowidCollision := t.implicitRowid && was == nil && now != nil && !t.baseUnknown
	adds := kept != nil && was == nil && now == nil || rowidCollision
	// blindDelete is set if the quarantined copy deleted this row, but the current table has columns that the
	// comparison does not cover. Repeating the deletion is then unsafe, because those columns may hold data
	// written after the failover.
	blindDelete := kept == nil && t.currentRow != nil && !t.allColumns
	if t.dropped || blindDelete || !adds && (t.baseUnknown || !sameRow(was, now)) {
		t.reportConflict(key, kept, was, now)
		return
	}
	if t.statements++; t.statements > t.limit {
		f.LeftOut++
		return
	}
	s := &step{of: t, phase: inserts, key: key}
	switch {
	case rowidCollision:
		s.sql = t.insert(nil, kept)
	case adds:
		if s.sql = t.insert(key, kept); t.implicitRowid {
			s.fallback = t.insert(nil, kept)
		}
	case kept == nil:
		s.phase, s.sql = deletes, t.delete(key, was)
		s.match = t.unchanged(key, nil, was)
	default:
		s.phase, s.sql = updates, t.update(key, kept, was)
		s.match = t.unchanged(key, kept, was)
		s.leaves = t.equalColumns(kept, was)
		s.unrelated = t.reuse != nil && t.reuse.unrelated(was, kept)
	}
	t.plan.add(s)
}

// stepOf returns the step for the row with the given key, or nil. The table's comparison must be complete.
func (t *tableDiff) stepOf(key []any) *step { return t.plan.stepOf(t, key) }

// equalColumns returns the folded names of the columns in which two versions of a row agree.
func (t *tableDiff) equalColumns(a, b []any) (names []string) {
	for i, name := range t.columns {
		if same(a[i], b[i]) {
			names = append(names, sqltext.Fold(name))
		}
	}
	return names
}

// reportConflict adds an SQL comment about a row that is unsafe to change automatically, so that an operator
// can review its values.
func (t *tableDiff) reportConflict(key, kept, was, now []any) {
	t.commentedRows = true
	if !t.baseUnknown {
		t.stats.Conflicts++
	}
	if t.comments++; t.comments > t.limit {
		t.stats.LeftOut++
		return
	}
	table := sqltext.QuoteName(t.stats.Name)
	switch {
	case t.dropped && kept != nil:
		t.note("table %s no longer exists; in quarantine: %s;", table, t.insert(key, kept))
	case t.dropped:
		t.note("table %s no longer exists; in quarantine a row was deleted: %s", table, t.where(key))
	case kept == nil && t.baseUnknown:
		t.note("only now: %s;", t.insert(key, now))
	case kept == nil && sameRow(was, now):
		t.note("deleted in quarantine, but columns that were not compared may have changed since: %s;", t.delete(key, was))
	case kept == nil:
		t.note("deleted in quarantine, but changed since: %s;", t.insert(key, now))
	case now == nil:
		t.note("changed in quarantine, but deleted since: %s;", t.insert(key, kept))
	case was == nil && !t.baseUnknown:
		t.note("both sides added a row to %s, %s\n  now: %s;\n  in quarantine: %s;", table, t.where(key), t.insert(key, now),
			t.insert(key, kept))
	default:
		a, b := t.assignments(kept, now)
		who := "both sides changed a row"
		if t.baseUnknown {
			who = "different values in a row"
		}
		t.note("%s of %s, %s\n  now: %s\n  in quarantine: %s", who, table, t.where(key), strings.Join(b, ", "),
			strings.Join(a, ", "))
	}
}

// assignments returns two lists of "column = value" for the columns in which rows a and b differ: one with
// the values of a, and one with the values of b.
func (t *tableDiff) assignments(a, b []any) (ofA, ofB []string) {
	for i, c := range t.columns {
		if !same(a[i], b[i]) {
			ofA = append(ofA, sqltext.QuoteName(c)+" = "+sqlscript.Literal(a[i]))
			ofB = append(ofB, sqltext.QuoteName(c)+" = "+sqlscript.Literal(b[i]))
		}
	}
	return ofA, ofB
}

func (t *tableDiff) update(key, kept, was []any) string {
	set, _ := t.assignments(kept, was)
	return fmt.Sprintf("UPDATE%s %s SET %s WHERE %s", t.orAbort, sqltext.QuoteName(t.stats.Name), strings.Join(set, ", "),
		t.unchanged(key, kept, was))
}

func (t *tableDiff) delete(key, was []any) string {
	return fmt.Sprintf("DELETE FROM %s WHERE %s", sqltext.QuoteName(t.stats.Name), t.unchanged(key, nil, was))
}

// insert returns an INSERT statement for the given row. If the table's rows are identified by rowid instead of
// a primary key, a non-nil key holds the row's rowid. The statement then sets that rowid too, to preserve the
// row's identity.
func (t *tableDiff) insert(key, row []any) string {
	columns, values := quoted(t.columns), slices.Clone(row)
	if t.implicitRowid && key != nil {
		columns, values = slices.Insert(columns, 0, t.key[0]), slices.Insert(values, 0, key[0])
	}
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = sqlscript.Literal(v)
	}
	return fmt.Sprintf("INSERT%s INTO %s(%s) VALUES(%s)", t.orAbort, sqltext.QuoteName(t.stats.Name), strings.Join(columns, ", "),
		strings.Join(texts, ", "))
}

// where returns a condition that matches the row with the given key, combined with any further conditions.
func (t *tableDiff) where(key []any, more ...string) string {
	tests := make([]string, len(key), len(key)+len(more))
	for i, v := range key {
		tests[i] = t.key[i] + " IS " + sqlscript.Literal(v)
	}
	return sqlscript.Join(append(tests, more...), " AND ")
}

// unchanged returns a condition that matches the row with the given key if it still has the values of was that kept
// replaces. A nil kept replaces all values.
func (t *tableDiff) unchanged(key, kept, was []any) string {
	var tests []string
	for i, name := range quoted(t.columns) {
		if kept != nil && same(kept[i], was[i]) {
			continue
		}
		test := name + " IS " + sqlscript.Literal(was[i])
		inKey := slices.ContainsFunc(t.key, func(k string) bool { return sqltext.Fold(k) == sqltext.Fold(name) })
		if _, isText := was[i].(string); isText && t.collated {
			tests = append(tests, test+" COLLATE BINARY")
		} else if !inKey {
			tests = append(tests, test)
		}
	}
	return t.where(key, tests...)
}
