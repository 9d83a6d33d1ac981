package undo

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// lookBackPeriod is how long before the mistake a deletion may have started.
const lookBackPeriod = time.Minute

// maxFilterKeys limits the memory of a [referenceFilter].
const maxFilterKeys = 50_000

// lookBack searches for the start of a slow deletion. Applications delete children first, often without a transaction,
// so the restore point that deleted a parent may hold only the last of its children.
type lookBack struct {
	*job
	descent map[*table][]link               // by child, the foreign keys that lead to a restored table
	points  map[walstream.TXID]replay.Point // the replayed restore points, by their first transaction
}

// checkEarlierDeletions warns if descendants of restored rows were lost shortly before the mistake. It adds entries
// that the script does not reverse, so it runs last. If the replay fails, it checks the entries recorded until then,
// and returns the replay's error.
func (j *job) checkEarlierDeletions(timeline *replay.Timeline) error {
	b := lookBack{job: j, descent: map[*table][]link{}, points: map[walstream.TXID]replay.Point{}}
	for _, t := range j.selected() {
		if j.reverses(t, deleted) {
			b.addChildren(t)
		}
	}
	if len(b.descent) == 0 {
		return nil
	}
	j.db.exec("BEGIN")
	err := b.replayPeriod(timeline)
	j.db.exec("COMMIT")
	b.pickDescendants()
	b.reportMissing()
	return err
}

func (b lookBack) addChildren(parent *table) {
	for _, l := range b.links {
		known := slices.ContainsFunc(b.descent[l.child], func(other link) bool {
			return other.parent == parent && slices.Equal(other.from, l.from)
		})
		if l.parent == parent && !known {
			b.descent[l.child] = append(b.descent[l.child], l)
			b.addChildren(l.child)
		}
	}
}

// periodStart returns the restore point after which the search starts.
func (b lookBack) periodStart(timeline *replay.Timeline) (walstream.TXID, error) {
	previous := b.result.First - 1
	start, err := timeline.At(b.db.ctx, b.result.Until.Add(-lookBackPeriod))
	if err != nil {
		return 0, err
	}
	// In a compacted restore point, the mistake may be much older than the point's time.
	compacted := timeline.Compacted(replay.Point{First: b.result.First, TXID: b.result.Last})
	if compacted && start >= previous && previous > timeline.First() {
		start, _, err = timeline.Around(previous, previous)
	}
	return max(start, timeline.First()), err
}

// replayPeriod records the deletes and changed references of the descendants' tables.
func (b lookBack) replayPeriod(timeline *replay.Timeline) error {
	end := b.result.First - 1
	start, err := b.periodStart(timeline)
	if err != nil || start >= end {
		return err
	}
	file, err := os.Create(filepath.Join(filepath.Dir(b.path), "earlier.db"))
	if err != nil {
		return err
	}
	defer file.Close()
	player, err := timeline.Start(b.db.ctx, start, replay.Options{File: file, Progress: b.Progress})
	if err != nil {
		return err
	}
	defer player.Close()
	recorders := map[*rows.Table]func(rows.Event) error{}
	event := func(p replay.Point, e rows.Event) error {
		b.points[p.First] = p
		if recorders[e.Table] == nil {
			recorders[e.Table] = b.rowRecorder(player, e.Table)
		}
		if e.Op == rows.TableDropped {
			return player.DroppedRows(e.Table, recorders[e.Table])
		}
		return recorders[e.Table](e)
	}
	return player.Play(b.db.ctx, end, replay.Visitor{Event: event, Done: func(replay.Point) error { return nil }})
}

// rowRecorder returns the function that records a table's events. It matches the table and its columns by name.
func (b lookBack) rowRecorder(player *replay.Player, def *rows.Table) func(rows.Event) error {
	i := slices.IndexFunc(b.tables, func(t *table) bool { return sameName(t.names[0], def.Name) })
	if i < 0 || b.descent[b.tables[i]] == nil {
		return func(rows.Event) error { return nil }
	}
	t := b.tables[i]
	if t.entries == "" {
		b.createEntries(t)
	}
	then := newTable(def)
	position := func(c *column) int { return then.index(c.original) }
	columns := b.comparedColumns(t)
	positions := perColumn(columns, position)
	var references []int
	var filters []referenceFilter
	for _, l := range b.descent[t] {
		references = append(references, perColumn(l.from, position)...)
		filters = append(filters, referenceFilter{position: position(l.from[0]), keys: b.parentKeys(l)})
	}
	add := fmt.Sprintf("INSERT INTO %s(op, txid, %s, %s) VALUES(?, ?, %s, %[4]s)",
		t.entries, list(columns, beforeField), list(columns, afterField), list(columns, parameter))
	return func(e rows.Event) error {
		differs := func(i int) bool { return i >= 0 && !e.Before[i].Equal(e.After[i]) }
		op := deletedEarlier
		if e.Op == rows.Update && slices.ContainsFunc(references, differs) {
			op = updatedEarlier
		} else if e.Op != rows.Delete {
			return nil
		}
		if !slices.ContainsFunc(filters, func(f referenceFilter) bool { return f.mayMatch(e.Before) }) {
			return nil
		}
		b.db.repeat(add, slices.Concat([]any{string(op), int64(player.At.First)}, valuesAt(e.Before, positions), valuesAt(e.After, positions))...)
		return b.db.err
	}
}

// comparedColumns returns the columns that identify a row of t, or that connect it to its parents and children.
func (b lookBack) comparedColumns(t *table) []*column {
	if t.keyless() {
		return t.columns
	}
	compared := t.key()
	for _, l := range b.links {
		compared = append(compared, l.from...)
		compared = append(compared, l.to...)
	}
	return slices.DeleteFunc(slices.Clone(t.columns), func(c *column) bool { return !slices.Contains(compared, c) })
}

// referenceFilter rules out the children of unrelated parents before they are stored. It checks only a foreign key's
// first column; [link.descendsFromRestored] decides about the rows that pass.
type referenceFilter struct {
	position int             // of that column in a row, or -1
	keys     map[string]bool // the parents' values, converted by [asText]; nil if any value may match
}

// mayMatch reports whether a row may refer to one of the parents.
func (f referenceFilter) mayMatch(row []rows.Value) bool {
	if f.position < 0 || row[f.position].Kind == rows.Null {
		return false
	}
	switch v := row[f.position]; {
	case f.keys == nil, v.Kind == rows.Real: // Go formats floats differently from SQLite.
		return true
	case v.Kind == rows.Integer:
		return f.keys[strconv.FormatInt(v.Int, 10)]
	default:
		return f.keys[string(v.Bytes)]
	}
}

// parentKeys returns the keys for a link's [referenceFilter]. It returns nil if there are too many, or if the parents
// can be descendants themselves, because the replay reaches those only after their children.
func (b lookBack) parentKeys(l link) map[string]bool {
	restored := all(was(deleted), reversed())
	if b.descent[l.parent] != nil || b.count(l.parent, restored) > maxFilterKeys {
		return nil
	}
	keys := map[string]bool{}
	b.db.each("SELECT "+asText(before)(l.to[0])+l.parent.where(restored), func(row []any) {
		switch key := row[0].(type) {
		case string:
			keys[key] = true
		case []byte:
			keys[string(key)] = true
		}
	})
	return keys
}

// valuesAt returns a row's values as arguments, with NULL for a position that the row lacks.
func valuesAt(row []rows.Value, positions []int) []any {
	values := make([]any, len(positions))
	for i, at := range positions {
		if at >= 0 && at < len(row) {
			values[i] = driverValue(row[at])
		}
	}
	return values
}

// lostEarlier holds for a child that was deleted or detached before the mistake.
func (l link) lostEarlier() condition {
	return anyOf(was(deletedEarlier), all(was(updatedEarlier), l.detached()))
}

// descendsFromRestored holds for such a child if its parent is restored, or is itself a picked descendant.
func (l link) descendsFromRestored() condition {
	restored := all(when(l.parent.selected), was(deleted), reversed())
	return all(l.lostEarlier(), l.refers(anyOf(restored, all(was(deletedEarlier), is(picked)))))
}

func (b lookBack) pickDescendants() {
	var dependencies []dependency
	for t, links := range b.descent {
		for _, l := range links {
			if b.has(t, l.lostEarlier()) {
				b.pick(t, l.descendsFromRestored())
				dependencies = append(dependencies, dependency{source: l.parents(was(deletedEarlier)), target: l.children(l.lostEarlier())})
			}
		}
	}
	b.spread(left, picked, dependencies)
}

// childIsBack holds if the child exists with its old reference, now or after the script.
func (l link) childIsBack() condition {
	t := l.child
	identity := slices.Concat(t.key(), l.from)
	if t.keyless() {
		identity = slices.DeleteFunc(slices.Clone(t.columns), func(c *column) bool { return c.added && !slices.Contains(l.from, c) })
	}
	// No index may cover these columns. Each side is scanned once, and only the few lost rows are collected.
	wasLost := func(v version) condition {
		return conditionf("(%s) IN (SELECT %s%s)", list(identity, asLiteral(v)), list(identity, asLiteral(before)), t.where(l.lostEarlier()))
	}
	exists := conditionf("(%s) IN (SELECT %s FROM main.%s AS n WHERE %s)",
		list(identity, asLiteral(before)), list(identity, asLiteral(current)), t.quoted(), wasLost(current))
	scriptRestores := t.shares(identity, asLiteral(before), all(anyOf(was(deleted), was(updated)), is(picked), wasLost(before)))
	return anyOf(exists, scriptRestores)
}

func (b lookBack) reportMissing() {
	for _, t := range b.tables {
		if t.entries == "" {
			continue
		}
		var missing []condition
		for _, l := range b.descent[t] {
			missing = append(missing, all(l.descendsFromRestored(), not(l.childIsBack())))
		}
		b.db.each("SELECT count(*), count(DISTINCT txid), min(txid), max(txid)"+t.where(anyOf(missing...)), func(row []any) {
			point := func(txid any) replay.Point { return b.points[walstream.TXID(txid.(int64))] }
			if n := row[0].(int64); n > 0 {
				b.result.Earlier = append(b.result.Earlier,
					EarlierLoss{table: t.def.Name, rows: n, points: row[1].(int64), first: point(row[2]), last: point(row[3])})
			}
		})
	}
	b.adviseOnEarlierLosses()
}
