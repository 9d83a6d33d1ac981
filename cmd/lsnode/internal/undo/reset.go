package undo

import (
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/sqldiff"
)

// This file detects tables that were emptied and seeded. If a row is deleted and its ID reused within one restore
// point, that looks like an update, and the deleted row's children would go to the new row.

const whyReplaced = "it looks updated, but may be a new row that reused the ID of a deleted row"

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
		if t.dropped || !t.open || !assignsOldIDs || !keyIsRowid && !t.keyless() {
			continue
		}
		lostRows := r.has(t, was(deleted))
		t.reset = keyIsRowid && lostRows
		mayBeChild := func(other *table) bool { return other != t && mentions(other.def.SQL, t.def.Name) }
		if lostRows || slices.ContainsFunc(r.touched(), mayBeChild) {
			t.highestUnchanged = r.highestUnchanged(t)
		}
	}
	r.db.exec("DETACH mistaken; BEGIN")
}

func (r *recorder) highestUnchanged(t *table) int64 {
	id := list(t.key(), columnName)
	if t.keyless() {
		if id = "_rowid_"; t.index(id) >= 0 { // A column hides the rowid.
			return math.MaxInt64
		}
	}
	changedIDs := "SELECT " + before(t.rowid) + t.where(not(deletedSince))
	return r.db.number(fmt.Sprintf("SELECT ifnull((SELECT %s FROM mistaken.%s WHERE %[1]s NOT IN (%[3]s) ORDER BY 1 DESC), %d)",
		id, t.quoted(), changedIDs, int64(math.MinInt64)))
}

// noHigherIDSurvived holds if SQLite could have assigned the entry's ID again.
func (t *table) noHigherIDSurvived() condition {
	return conditionf("%s > %d", before(t.rowid), t.highestUnchanged)
}

// suspectedUpdate holds for an update that may really be a delete and an insert, if it also meets the given condition.
func (t *table) suspectedUpdate(c condition) condition {
	if !t.reset || !t.present() {
		return never
	}
	return all(was(updated), t.noHigherIDSurvived(), c)
}

func (t *table) mayBeReplaced() condition     { return t.suspectedUpdate(not(t.valuesAreBack())) }
func (t *table) replacedRowIsBack() condition { return t.suspectedUpdate(t.valuesAreBack()) }

// suspectParents reports a parent as a conflict if it may have been replaced, and the script would give it children.
func (j *job) suspectParents(l link) {
	gainsChildren := matches(l.to, before, l.children(is(picked), l.restoresReference()))
	j.move(l.parent, left, conflicting, whyReplaced, all(l.parent.mayBeReplaced(), gainsChildren))
}

// suspectFirstRows reports left updates as conflicts if their IDs are the first that SQLite would have assigned after
// the deletion. An update of which the user has selected a column counts as ordinary. This runs after the rehearsal, and
// holds back no other row.
func (j *job) suspectFirstRows(t *table) {
	if !t.selected || t.doubt != "" || t.highestUnchanged == math.MaxInt64 || !j.has(t, was(deleted)) {
		return
	}
	aboveFreeID := conditionf("%s >= (SELECT min(%[1]s)%s)", before(t.rowid), t.where(all(was(deleted), t.noHigherIDSurvived())))
	// A new row would have taken the free ID first. So an old row above it has survived, and no lower ID was reused.
	if j.has(t, all(was(updated), aboveFreeID, not(t.shares([]*column{t.rowid}, before, was(inserted))))) {
		return
	}
	j.move(t, left, conflicting, whyReplaced,
		all(was(updated), not(restOfUpdate), t.noHigherIDSurvived(), not(aboveFreeID), not(t.valuesAreBack())))
}

// noteReusedParent covers a table that shows no deletion, because every deleted ID was reused. The only trace is an
// updated row at the end of the table that has lost children.
func (j *job) noteReusedParent(t *table) {
	if !t.reset && t.highestUnchanged < math.MaxInt64 && j.updatedRowHasChildren(t, is(picked), all(is(left), t.noHigherIDSurvived())) {
		j.result.note("An updated row of %s gets children back, but may be a deleted row whose ID was reused immediately; "+
			"lsnode changes --each shows its old values.", t.quoted())
	}
}

// updatedRowHasChildren reports whether the reversal of such a child writes a reference to such an updated row of t.
func (j *job) updatedRowHasChildren(t *table, child, parent condition) bool {
	return slices.ContainsFunc(j.links, func(l link) bool {
		return l.parent == t && l.child.selected && j.has(l.child, all(child, l.needs(was(updated), parent)))
	})
}
