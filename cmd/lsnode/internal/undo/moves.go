package undo

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// This file recognizes the rows that moved to another ID after the mistake, as undo advises for a newer row that has
// reused an ID. The archive shows a move as a delete and an insert in one restore point.

const (
	// movedToAnotherID holds for a later delete that was part of a move. Its version [after] is the moved row.
	movedToAnotherID condition = "e.moved"
	// followedParent holds for a later delete of a moved row's descendant; see [job.findFollowers].
	followedParent condition = "e.followed"
)

// mayEndMove holds for a later insert that may be the second half of a move.
func mayEndMove() condition { return anyOf(was(insertedLater), was(maybeMovedLater)) }

// mayStartMove holds for a later delete whose restore point has such an insert.
func (t *table) mayStartMove() condition {
	return all(was(deletedLater), conditionf("e.txid IN (SELECT txid%s)", t.where(mayEndMove())))
}

// findMoves marks the later deletes whose restore point inserted an equal row with another ID. A reference differs only
// if its parent moved in that restore point, and then it must have the parent's new ID.
//
// If a table refers to itself, each pass finds one more generation. The limit on passes keeps the time linear. A move
// that is not found counts as a delete.
func (j *job) findMoves() {
	const passes = 8
	var tables []*table
	for _, t := range j.parentsFirst(j.touched()) {
		if j.has(t, mayEndMove()) {
			j.set(t, assign(t.restorable(), afterField, before), t.mayStartMove())
			tables = append(tables, t)
		}
	}
	for range passes {
		var found int64
		for _, t := range tables {
			j.redirectReferences(t)
			found += j.pairMoves(t)
		}
		if found == 0 {
			return
		}
	}
}

// redirectReferences writes the new keys of moved parents into the version [after] of t's later deletes.
func (j *job) redirectReferences(t *table) {
	for _, l := range j.linksFrom(t) {
		if !j.has(l.parent, movedToAnotherID) {
			continue
		}
		parents := fmt.Sprintf("WITH m AS MATERIALIZED (SELECT txid, %s AS old, %s%s)",
			l.parents().value(), list(l.to, afterField), l.parent.where(movedToAnotherID))
		newKey := func(c *column) string { return "m." + afterField(c) }
		isChild := all(was(deletedLater), conditionf("m.txid = e.txid AND m.old = %s", l.children().value()))
		// CROSS JOIN makes SQLite index the parents, instead of scanning the children for each parent.
		children := fmt.Sprintf("%s SELECT e.id, %s FROM %s AS e CROSS JOIN m WHERE %s", parents, list(l.to, newKey), t.entries, isChild)
		j.set(t, fmt.Sprintf("(%s) = (%s) FROM (%s) AS m", list(l.from, afterField), list(l.to, newKey), children), "e.id = m.id")
	}
}

// pairMoves marks the later deletes whose version [after] was inserted with another ID, and returns the number of new
// marks. Equal rows are paired in order, and only if as many were inserted as deleted.
func (j *job) pairMoves(t *table) int64 {
	references := j.referenceColumns(t)
	numbered := func(v version, c condition) string {
		values := []string{"e.txid"}
		for _, column := range t.restorable() {
			if slices.Contains(references, column) {
				values = append(values, asLiteral(asText(v))(column))
			} else if !slices.Contains(t.key(), column) {
				values = append(values, asLiteral(v)(column))
			}
		}
		content := sqlscript.Join(values, " || ',' || ")
		return fmt.Sprintf("SELECT id, %s, %s AS content, count(*) OVER equals AS total, row_number() OVER (equals ORDER BY id) AS position"+
			"%s WINDOW equals AS (PARTITION BY %[2]s)", list(t.key(), beforeField), content, t.where(c))
	}
	newKey := func(c *column) string { return "m." + beforeField(c) }
	pairs := fmt.Sprintf("SELECT old.id, %s FROM (%s) AS old JOIN (%s) AS m USING (content, total, position)",
		list(t.key(), newKey), numbered(after, t.mayStartMove()), numbered(before, mayEndMove()))
	return j.set(t, fmt.Sprintf("moved = 1, %s FROM (%s) AS m", assign(t.key(), afterField, newKey), pairs),
		all("e.id = m.id", not(movedToAnotherID)))
}

// findFollowers marks t's later deletes whose own parent left the key of a returning row in the same restore point.
// That parent either moved or followed its parent, because a changed key can cascade through several generations. So
// the parents' tables must have been merged.
func (j *job) findFollowers(t *table) {
	leftKey := anyOf(movedToAnotherID, followedParent)
	for _, l := range j.linksFrom(t) {
		if l.parent != t && j.has(l.parent, leftKey) {
			oldParentReturns := l.refers(was(deleted), is(picked))
			j.set(t, "followed = 1", all(was(deletedLater), oldParentReturns, l.refersInRestorePoint(leftKey)))
		}
	}
}

// anyRowMoved reports whether [job.findMoves] found a move in any table.
func (j *job) anyRowMoved() bool {
	return slices.ContainsFunc(j.tables, func(t *table) bool { return j.has(t, movedToAnotherID) })
}
