package undo

import "slices"

// merge compares the picked entries with the newest state. The first rule that matches an entry decides.
func (j *job) merge() {
	j.findMoves()
	for _, t := range j.parentsFirst(j.selected()) {
		if t.doubt != "" {
			j.conflict(t, t.doubt, always)
			continue
		}
		j.conflict(t, "its primary key contains NULL", not(every(t.key(), notNull(before))))
		j.mergeInserts(t)
		j.findFollowers(t)
		j.mergeDeletes(t)
		j.mergeRemovedColumns(t)
		j.mergeUpdates(t)
	}
	// A deleted parent that is back, for example through an earlier undo, can have its children again.
	for _, t := range j.tables {
		isParent := slices.ContainsFunc(j.links, func(l link) bool { return l.parent == t && l.child.selected })
		if isParent && t.entries != "" && t.present() && !t.keyless() {
			isBack := all(anyOf(was(deleted), was(deletedLater)), t.rowIsAsRecorded(t.restorable()))
			j.move(t, left, already, "", isBack)
		}
	}
}

func (j *job) mergeInserts(t *table) {
	stillAsInserted := t.rowIsAsRecorded(t.writable())
	keyReused := all(deletedSince, not(stillAsInserted))

	j.alreadyReversed(t, all(was(inserted), anyOf(not(t.keyInUse()), keyReused)))
	// An identical row may be the same one, after a rollback.
	j.conflict(t, "the row has been deleted and inserted again since", all(was(inserted), deletedSince))
	j.conflict(t, "the row has changed since", all(was(inserted), not(stillAsInserted)))
}

const (
	whyKeyTaken     = "another row has its key now"
	whyDeletedAgain = "the row came back, and a later transaction deleted it again; undo that transaction if it was a mistake too"
)

func (j *job) mergeDeletes(t *table) {
	scriptFreesKey := t.shares(t.key(), before, all(was(inserted), is(picked)))
	isBack := all(not(scriptFreesKey), anyOf(t.rowIsAsRecorded(t.restorable()), j.cameBackAndStayed(t)))
	keyTaken := all(not(scriptFreesKey), t.keyInUse())

	j.alreadyReversed(t, all(was(deleted), isBack))
	if t.keyless() {
		j.mergeUniqueRows(t, keyTaken)
	}
	j.conflict(t, whyKeyTaken, all(was(deleted), keyTaken))
	j.conflict(t, whyDeletedAgain, all(was(deleted), anyOf(j.deletedAgain(t), j.idCameBackAndWasDeleted(t))))
	if t.keepsRowids {
		j.renumber(t, t.repeatedLater([]*column{t.rowid}))
	}
}

// cameBackAndStayed holds if a deleted row was inserted again, as by an earlier undo, and has at most been updated since.
// Such inserts are recorded only for the IDs that SQLite does not reuse.
//
// The child of a newer row that reused the parent's ID can have the same values, as in a join table. So the row must
// still have its old parents, and those must have stayed too.
func (j *job) cameBackAndStayed(t *table) condition {
	if t.altered || !j.has(t, was(insertedLater)) { // A table that is created again loses its rows without deletes.
		return never
	}
	if j.anyRowMoved() { // The row may have followed it through a reference that the schema does not declare.
		return never
	}
	cameBack := t.shares(t.restorable(), asLiteral(before), was(insertedLater))
	keyDeletedLater := t.shares(t.key(), before, was(deletedLater))
	hasOldParents := t.rowIsAsRecorded(j.referenceColumns(t))
	parentDeletedLater := j.hasParent(t, was(deletedLater))
	return all(cameBack, not(keyDeletedLater), hasOldParents, not(parentDeletedLater))
}

// hasParent holds if one of t's foreign keys refers to an entry that meets a condition.
func (j *job) hasParent(t *table, parent condition) condition {
	var refers []condition
	for _, l := range j.linksFrom(t) {
		refers = append(refers, l.refers(parent))
	}
	return anyOf(refers...)
}

// mergeUniqueRows handles the deleted rows of a table without a primary key that a unique index identifies, as in a
// join table. Their rowids mean nothing, and the index keeps a second undo from duplicating them.
func (j *job) mergeUniqueRows(t *table, rowidTaken condition) {
	values := slices.DeleteFunc(t.restorable(), func(c *column) bool { return c == t.rowid })
	scriptChangesRow := conditionf("%s IN (SELECT %s%s)", current(t.rowid), before(t.rowid), t.where(all(is(picked), not(was(deleted)))))
	for _, x := range j.readIndexes(t) {
		if !x.identifiesRows() {
			continue
		}
		identified := all(was(deleted), every(x.columns, notNull(before)))
		equalRowStays := t.hasRow(x.sameValues(), every(values, same(current, before)), not(scriptChangesRow))

		j.alreadyReversed(t, all(identified, anyOf(equalRowStays, t.repeatedLater(values))))
		j.conflict(t, whyDeletedAgain, all(identified, j.sameDeletedLater(t, values)))
		j.renumber(t, all(identified, anyOf(rowidTaken, t.repeatedLater(t.key()))))
	}
}

// renumber lets SQLite choose the rowids of the restored rows that meet a condition.
func (j *job) renumber(t *table, c condition) {
	if j.set(t, beforeField(t.rowid)+" = NULL", all(is(picked), was(deleted), c)) > 0 {
		t.renumbers = true
	}
}

// deletedAgain holds if a transaction after the mistake deleted the same row, rather than another row with its ID.
func (j *job) deletedAgain(t *table) condition {
	equalRowDeleted := j.sameDeletedLater(t, t.restorable())
	if t.reusesIDs() {
		return equalRowDeleted
	}
	// The child of a newer parent is another row, even with equal values. It must still have moved to free its ID; see
	// [job.idCameBackAndWasDeleted].
	hadNewerParent := all(was(insertedLater), j.hasParent(t, movedToAnotherID))
	isInsert := anyOf(was(inserted), was(insertedLater))
	idInserted := t.shares(t.key(), asLiteral(before), isInsert)
	sameRowInserted := t.shares(t.restorable(), asLiteral(before), all(isInsert, not(hadNewerParent)))
	hasID := all(when(len(t.key()) == 1), every(t.key(), isInteger(before)))
	idWentToAnotherRow := all(hasID, idInserted, not(sameRowInserted), not(equalRowDeleted))
	return all(j.sameDeletedLater(t, t.key()), not(idWentToAnotherRow))
}

// idCameBackAndWasDeleted holds if a deleted row's ID, which SQLite does not reuse, was inserted and deleted again.
// Different values do not prove that this was another row: a row that is restored and edited within one restore point
// never appears with its old values. So only a move to another ID, as undo advises for a newer row, frees the ID.
func (j *job) idCameBackAndWasDeleted(t *table) condition {
	if !j.has(t, was(insertedLater)) {
		return never
	}
	idCameBack := t.shares(t.key(), before, was(insertedLater))
	idWasDeleted := t.shares(t.key(), before, all(was(deletedLater), not(movedToAnotherID)))
	return all(idCameBack, idWasDeleted)
}

// sameDeletedLater holds if a row with the entry's values in the given columns was deleted after the mistake. It
// ignores the children that followed a newer row away from the ID of a parent that returns. Without such a move, the
// parent may have been restored, edited and then deleted on purpose.
func (j *job) sameDeletedLater(t *table, columns []*column) condition {
	if !j.has(t, was(deletedLater)) {
		return never
	}
	return t.shares(columns, asLiteral(before), all(was(deletedLater), not(followedParent)))
}

func (j *job) mergeRemovedColumns(t *table) {
	gainedColumn := slices.ContainsFunc(t.columns, func(c *column) bool { return c.added })
	for _, c := range t.removed {
		if gainedColumn && !c.late {
			j.conflict(t, "column "+columnName(c)+" is gone, and may have been renamed", was(deleted))
		}
		j.conflict(t, "column "+columnName(c)+" is gone", all(was(updated), changed(c)))
	}
}

// mergeUpdates considers only the columns that the mistake changed.
func (j *job) mergeUpdates(t *table) {
	cancelsOut := not(changed(t.writable()...))
	rowIsGone := anyOf(deletedSince, not(t.keyInUse()))

	j.alreadyReversed(t, all(was(updated), anyOf(cancelsOut, t.valuesAreBack())))
	j.conflict(t, "the row has been deleted since", all(was(updated), rowIsGone))
	j.mergeOverwrittenColumns(t)

	// From here on, a picked update leads from the whole current row (after) to the whole wanted row (before).
	wanted := choose(unchanged, current, before)
	j.set(t, assign(t.writable(), beforeField, wanted)+", "+assign(t.writable(), afterField, current)+" FROM main."+t.quoted()+" AS n",
		all(is(picked), was(updated), t.sameKey()))
}

// mergeOverwrittenColumns finds all the columns that have conflicts. A row's conflict names the first of them.
func (j *job) mergeOverwrittenColumns(t *table) {
	overwritten := func(c *column) condition {
		return all(was(updated), changed(c), not(t.hasRow(t.sameKey(), reversible(c))))
	}
	if !j.has(t, all(is(picked), was(updated), not(t.hasRow(t.sameKey(), t.everyChanged(reversible))))) {
		return
	}
	for _, c := range t.writable() {
		c.overwritten = j.count(t, all(is(picked), overwritten(c)))
	}
	for _, c := range t.overwrittenColumns() {
		j.conflict(t, whyOverwritten(c), overwritten(c))
	}
}

func whyOverwritten(c *column) string { return "the same column has changed since: " + columnName(c) }

// overwrittenColumns returns the columns whose later changes cause conflicts.
func (t *table) overwrittenColumns() []*column {
	return slices.DeleteFunc(t.writable(), func(c *column) bool { return c.overwritten == 0 })
}

// reversible holds if writing the column's old value loses no later write.
func reversible(c *column) condition {
	isBack := same(current, before)(c)
	stillMistaken := all(not(updatedSince(c)), same(current, after)(c))
	return anyOf(isBack, stillMistaken)
}
