package undo

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the choices for conflicts with a rival: another row that has a selected row's key or unique value.

// syncAdvice says how the operator's own change reaches the archive.
func (j *job) syncAdvice() string {
	if j.litestream {
		return "wait until Litestream has synced"
	}
	return "run lsnode sync NAME --archived on the primary"
}

// adviseOnTakenValues offers to delete the rivals that the transactions inserted, and to change those that have a
// unique value. A rival can get both choices, because an innocent insert may share the mistake's restore point.
func (j *job) adviseOnTakenValues(t *table) {
	leftInsert := all(was(inserted), is(left), not(deletedSince))
	removable := slices.Contains(t.reasons, whyKeyTaken) && j.has(t, all(conflictsBecause(whyKeyTaken), t.shares(t.key(), before, leftInsert)))
	var taken []string
	for _, why := range t.reasons {
		if constraint, ok := strings.CutPrefix(why, whyNotUnique); ok && j.hasRival(t, why, always) {
			taken = append(taken, constraint)
			removable = removable || j.hasRival(t, why, t.hasEntry(leftInsert))
		}
	}
	if removable {
		o := j.withTables(t.def.Name)
		o.Inserts = true
		j.offer(j.widerChoice("the mistake inserted the rows of "+t.quoted()+" that have the keys or unique values now", o))
	}
	if len(taken) > 0 {
		j.offer(Choice{
			condition: "a newer row of " + t.quoted() + " has taken a unique value, and both rows are needed",
			details: fmt.Sprintf("Change that value in the newer row (%s).\nThen %s, and run undo again. Both rows then exist.\n"+
				"If the newer row replaces the older one, apply this SQL instead. The conflicts then stay as they are.\n"+
				"Rows that refer to the older row stay deleted, and its parents may return as duplicates.",
				strings.Join(taken, "; "), j.syncAdvice()),
			command: j.command(),
		})
	}
}

// hasEntry holds if the [current] row has the key of an entry that meets a condition.
func (t *table) hasEntry(c condition) condition {
	return conditionf("(%s) IN (SELECT %s%s)", list(t.key(), current), list(t.key(), before), t.where(c))
}

// hasRival reports whether a [current] row that meets a condition has the unique value of a conflict. If the index has
// expressions, any row may have it. Rows that exchanged their values are conflicts themselves, and no rivals.
func (j *job) hasRival(t *table, why string, c condition) bool {
	hasValue := always
	for _, x := range j.readIndexes(t) {
		if x.unique && why == whyNotUnique+list(x.columns, func(c *column) string { return t.def.Name + "." + c.name }) {
			hasValue = conditionf("(%s) IN (SELECT %s%s)", list(x.columns, x.collated), list(x.columns, before), t.where(conflictsBecause(why)))
		}
	}
	exchanged := t.hasEntry(all(was(updated), conflictsBecause(why)))
	// Advice must not withhold the SQL, so a query that needs the application's collation only finds no rival.
	query := "SELECT " + string(t.hasRow(hasValue, not(exchanged), c))
	_, err := j.db.try("EXPLAIN " + query)
	return err == nil && j.db.number(query) == 1
}

// adviseOnReusedIDs says how to free the IDs of t that another row has.
func (j *job) adviseOnReusedIDs(t *table) {
	if len(t.key()) == 1 && j.has(t, all(conflictsBecause(whyKeyTaken), every(t.key(), isInteger(before)))) {
		j.offer(Choice{
			condition: "a newer row of " + t.quoted() + " has reused an ID",
			details: "In one transaction that changes nothing else, move that row and all references to it to an unused ID,\n" +
				"higher than the deleted ones. Do not move a row that an earlier undo restored and that has changed since.\n" +
				"Then " + j.syncAdvice() + ", and run undo again.",
			command: j.command(),
		})
	}
}

// adviseOnReplacedRows has the choices for updates that may really be a delete and an insert.
func (j *job) adviseOnReplacedRows(t *table) {
	holdsChildren := t.reset && len(t.reasons) > 0 && j.updatedRowHasChildren(t, is(conflicting), all(is(conflicting), t.mayBeReplaced()))
	if !holdsChildren && !slices.Contains(t.reasons, whyReplaced) {
		return
	}
	o := j.withTables(t.def.Name)
	o.Updates = true
	o.Columns = nil
	overwrite := j.widerChoice(t.quoted()+" was emptied and seeded, and the newer versions in its conflicts are not needed", o)
	overwrite.details = "--include updates would overwrite the newer version with the older one, and restore the rows that refer to it.\n" +
		overwrite.details + "\nIf that has conflicts too, write the older values yourself, " + j.syncAdvice() + ", and run undo again."
	j.offer(overwrite)
	j.offer(Choice{
		condition: "the two versions in a conflict of " + t.quoted() + " are different rows, and both are needed",
		details: "Apply this SQL. Then insert the older version yourself under an unused ID, with any children that are listed.\n" +
			"If the range updated the row several times, take its original values from lsnode changes --each --json.",
	})
	if !holdsChildren {
		j.offer(Choice{
			condition: "the two versions are the same row of " + t.quoted() + ", updated on purpose",
			details:   "Apply this SQL, which keeps the update.",
		})
	}
}
