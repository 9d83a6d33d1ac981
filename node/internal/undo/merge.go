package undo

import "slices"

// merge compares the picked entries with the newest state. The first rule that matches an entry decides.
func (j *job) merge() {
	for _, t := range j.selected() {
		if t.doubt != "" {
			j.conflict(t, t.doubt, always)
			continue
		}
		j.conflict(t, "its primary key contains NULL", not(every(t.key(), notNull(before))))
		j.mergeInserts(t)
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

func (j *job) mergeDeletes(t *table) {
	scriptFreesKey := t.shares(t.key(), before, all(was(inserted), is(picked)))
	isBack := all(not(scriptFreesKey), t.rowIsAsRecorded(t.restorable()))
	keyTaken := all(not(scriptFreesKey), t.keyInUse())

	j.alreadyReversed(t, all(was(deleted), isBack))
	j.conflict(t, "another row has its key now", all(was(deleted), keyTaken))
	j.conflict(t, "the row came back, and a later transaction deleted it again; undo that transaction if it was a mistake too",
		all(was(deleted), t.deletedAgain()))
}

// deletedAgain holds if a transaction after the mistake deleted the same row.
func (t *table) deletedAgain() condition {
	identity := t.key()
	if t.reusesIDs() {
		identity = t.restorable()
	}
	return t.shares(identity, asLiteral(before), was(deletedLater))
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
	valuesAreBack := t.hasRow(t.sameKey(), t.everyChanged(identical(current, before)))
	rowIsGone := anyOf(deletedSince, not(t.keyInUse()))
	overwritten := not(t.hasRow(t.sameKey(), t.everyChanged(reversible)))

	j.alreadyReversed(t, all(was(updated), anyOf(cancelsOut, valuesAreBack)))
	j.conflict(t, "the row has been deleted since", all(was(updated), rowIsGone))
	j.conflict(t, "the same column has changed since", all(was(updated), overwritten))

	// From here on, a picked update leads from the whole current row (after) to the whole wanted row (before).
	wanted := choose(unchanged, current, before)
	j.set(t, assign(t.writable(), beforeField, wanted)+", "+assign(t.writable(), afterField, current)+" FROM main."+t.quoted()+" AS n",
		all(is(picked), was(updated), t.sameKey()))
}

// reversible holds if writing the column's old value loses no later write.
func reversible(c *column) condition {
	isBack := same(current, before)(c)
	stillMistaken := all(not(updatedSince(c)), same(current, after)(c))
	return anyOf(isBack, stillMistaken)
}

// spreadConflicts holds back the rows that depend on a row that is not reversed. They would refer to nothing, or to
// an unrelated row that has reused the key.
func (j *job) spreadConflicts() {
	for more := int64(1); more > 0; {
		more = 0
		for _, l := range j.links {
			if !l.child.selected || l.parent.entries == "" {
				continue
			}
			parentConflicts := anyOf(l.needs(was(deleted), is(conflicting)), all(was(inserted), l.refers(was(inserted), is(conflicting))))
			parentLeft := l.needs(was(deleted), is(left))
			// If the parent returns, the row that was deleted later had only reused its key.
			parentDeletedSince := all(l.needs(was(deletedLater), is(left)), not(l.refers(was(deleted))))

			why := "it refers to a row of " + l.parent.quoted() + " that "
			more += j.conflict(l.child, why+"has a conflict", parentConflicts)
			more += j.conflict(l.child, why+"was deleted too; pass --table for that table", parentLeft)
			more += j.conflict(l.child, why+"has been deleted since", parentDeletedSince)
		}
	}
}
