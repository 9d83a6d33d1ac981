package undo

import (
	"fmt"
	"math"

	"github.com/lsnode/lsnode/node/internal/database/sqldiff"
)

// This file detects tables that were emptied and seeded. If a row is deleted and its ID reused within one restore
// point, that looks like an update, and the deleted row's children would go to the new row.

const whyReplaced = "it looks updated, but may be a new row that reused the ID of a deleted row"

// reset describes a table in which SQLite may have assigned IDs again during the mistake.
type reset struct {
	highestUnchanged int64 // a new row's ID is higher than all existing IDs, so lower IDs were not reused
}

// readCounters returns the AUTOINCREMENT counters at the current restore point.
func (r *recorder) readCounters() map[string]int64 {
	counters := map[string]int64{}
	db := openScratch(r.db.ctx, r.path, readOnly)
	if db.number("SELECT count(*) FROM sqlite_schema WHERE name = 'sqlite_sequence'") > 0 {
		db.each("SELECT name, seq FROM sqlite_sequence", func(row []any) { counters[text(row[0])], _ = row[1].(int64) })
	}
	r.db.fail(db.close())
	return counters
}

// findResets runs at the end of the mistake. It takes the counters from before the mistake.
func (r *recorder) findResets(oldCounters map[string]int64) {
	counters := r.readCounters()
	r.db.exec("COMMIT; ATTACH ? AS mistaken", sqldiff.URI(r.path, readOnly))
	for _, t := range r.touched() {
		keyIsRowid := t.def.Alias >= 0
		counterFell := counters[t.def.Name] < oldCounters[t.names[0]]
		assignsOldIDs := t.reusesIDs() || counterFell
		if !t.dropped && t.open && keyIsRowid && assignsOldIDs && r.has(t, was(deleted)) {
			t.reset = &reset{highestUnchanged: r.highestUnchanged(t)}
		}
	}
	r.db.exec("DETACH mistaken; BEGIN")
}

func (r *recorder) highestUnchanged(t *table) int64 {
	changedIDs := "SELECT " + before(t.rowid) + t.where(not(deletedSince))
	return r.db.number(fmt.Sprintf("SELECT ifnull((SELECT %s FROM mistaken.%s WHERE %[1]s NOT IN (%[3]s) ORDER BY 1 DESC), %d)",
		list(t.key(), columnName), t.quoted(), changedIDs, int64(math.MinInt64)))
}

// suspectedUpdate holds for an update that may really be a delete and an insert, if it also meets the given condition.
func (t *table) suspectedUpdate(c condition) condition {
	if t.reset == nil || !t.present() {
		return never
	}
	noHigherIDSurvived := conditionf("%s > %d", before(t.rowid), t.reset.highestUnchanged)
	return all(was(updated), noHigherIDSurvived, c)
}

func (t *table) mayBeReplaced() condition     { return t.suspectedUpdate(not(t.valuesAreBack())) }
func (t *table) replacedRowIsBack() condition { return t.suspectedUpdate(t.valuesAreBack()) }

// suspectParents reports a parent as a conflict if it may have been replaced, and the script would give it children.
func (j *job) suspectParents(l link) {
	gainsChildren := matches(l.to, before, l.children(is(picked), l.restoresReference()))
	j.move(l.parent, left, conflicting, whyReplaced, all(l.parent.mayBeReplaced(), gainsChildren))
}
