package undo

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// This file defines how entries are stored, and the terms in which the rules refer to them.

// entryColumns defines the fixed columns of a table's entries:
//
//	op     the [operation]
//	live   the row's key while the row exists, and NULL after its deletion, because the key may be reused
//	state  the [state]
//	only   if only some columns of an update are picked, their tags
//	rest   in the entry for the other columns of such an update, the tags of those that changed
//	since  the tags of the columns that were updated after the mistake, even if their values are the same again
//	why    the reason for a conflict
//	txid   for a change outside the mistake, the first transaction of its restore point
//
// The flags moved and followed store [movedToAnotherID] and [followedParent].
// The rowid and each column of the application add two more, for the versions [before] and [after].
const entryColumns = "id INTEGER PRIMARY KEY, op, live, state DEFAULT '" + string(left) + "', only, rest, since DEFAULT '', why, txid, moved, followed"

// operation is what happened to an entry's row.
type operation string

const (
	deleted  operation = "d"
	updated  operation = "u"
	inserted operation = "c"

	// Changes outside the mistake are evidence, and are never reversed.
	deletedLater   operation = "x"
	insertedLater  operation = "n"
	deletedEarlier operation = "D"
	updatedEarlier operation = "U"

	// maybeMovedLater is a later insert with a new ID, in a restore point that deleted a row with an old ID.
	maybeMovedLater operation = "m"
)

// reversal returns the kind of statement that reverses an operation.
func (op operation) reversal() string {
	return map[operation]string{deleted: "INSERT", updated: "UPDATE", inserted: "DELETE"}[op]
}

func was(op operation) condition { return conditionf("e.op = '%s'", op) }

// state is what the undo does about an entry.
type state string

const (
	left        state = "left"     // not selected
	picked      state = "picked"   // the script reverses it
	already     state = "already"  // a later write has reversed it
	conflicting state = "conflict" // selected, but not reversed
)

func is(s state) condition { return conditionf("e.state = '%s'", s) }

// reversed holds if the change is undone once the script has run.
func reversed() condition { return anyOf(is(picked), is(already)) }

func conflictsBecause(why string) condition {
	return all(is(conflicting), conditionf("e.why = %s", sqltext.QuoteString(why)))
}

const (
	// deletedSince holds if an inserted or updated row was deleted afterwards, even if its key is in use again.
	deletedSince condition = "e.live IS NULL"
	// partlyPicked holds if only some columns of an update are to be reversed; see [columnPicked].
	partlyPicked condition = "e.only NOT NULL"
	// restOfUpdate holds for the entry that represents the other columns of such an update.
	restOfUpdate condition = "e.rest NOT NULL"
)

// before is the row before the mistake. It is also the only version of an inserted or deleted row.
func before(c *column) string { return "e." + beforeField(c) }

// after is an updated row after the mistake. If the mistake then deleted the row, it has
// the values that the updates replaced, so that a nulled key can return.
func after(c *column) string { return "e." + afterField(c) }

// current is the row in the newest state; see [table.hasRow].
func current(c *column) string { return rowAs("n")(c) }

func beforeField(c *column) string { return fmt.Sprint("b", c.id) }
func afterField(c *column) string  { return fmt.Sprint("a", c.id) }

// tag represents a column in a set that is stored as text.
func tag(c *column) string { return fmt.Sprintf("(%d)", c.id) }

func columnPicked(c *column) condition { return conditionf("instr(e.only, '%s')", tag(c)) }
func updatedSince(c *column) condition { return conditionf("instr(e.since, '%s')", tag(c)) }

// unchanged holds if the mistake's update did not change the column.
func unchanged(c *column) condition { return identical(before, after)(c) }

// changed holds if the mistake's update changed one of the columns.
func changed(columns ...*column) condition { return not(every(columns, unchanged)) }

// coversColumn holds if an update's entry represents a change of the column.
func coversColumn(c *column) condition {
	return conditionf("iif(%s, instr(e.rest, '%s'), %s)", restOfUpdate, tag(c), changed(c))
}

// everyChanged holds if all the columns that the mistake's update changed pass the test.
func (t *table) everyChanged(test columnTest) condition {
	return every(t.writable(), func(c *column) condition { return anyOf(unchanged(c), test(c)) })
}

// hasRow holds if the newest state has a row that meets the conditions, in which that row is [current].
func (t *table) hasRow(conditions ...condition) condition {
	return conditionf("EXISTS(SELECT 1 FROM main.%s AS n WHERE %s)", t.quoted(), all(conditions...))
}

// sameKey holds if the current row has the entry's key.
func (t *table) sameKey() condition { return every(t.key(), equal(current, untyped(before))) }

// keyInUse holds if any row has the entry's key now.
func (t *table) keyInUse() condition { return t.hasRow(t.sameKey()) }

// rowIsAsRecorded holds if the row with the entry's key has the entry's values in the given columns.
func (t *table) rowIsAsRecorded(columns []*column) condition {
	return t.hasRow(t.sameKey(), every(columns, same(current, before)))
}

// valuesAreBack holds if the columns that an update changed have their old values again.
func (t *table) valuesAreBack() condition {
	return t.hasRow(t.sameKey(), t.everyChanged(identical(current, before)))
}

// where returns the FROM and WHERE clauses for the entries that meet a condition.
func (t *table) where(c condition) string { return fmt.Sprintf(" FROM %s AS e WHERE %s", t.entries, c) }

// shares holds if the entry has the same values as an entry that meets the condition other.
func (t *table) shares(columns []*column, v version, other condition) condition {
	return conditionf("(%s) IN (SELECT %[1]s%s)", list(columns, v), t.where(other))
}

// repeatedLater holds for a picked delete if a later one has the same values.
func (t *table) repeatedLater(columns []*column) condition {
	if !t.open { // Without an insert or update, no row can be deleted twice.
		return never
	}
	return conditionf("e.id NOT IN (SELECT max(id)%s GROUP BY %s)", t.where(all(was(deleted), is(picked))), list(columns, before))
}

// createEntries creates the table for t's entries.
func (j *job) createEntries(t *table) {
	t.entries = fmt.Sprintf("lsnode_undo_entries_%d", slices.Index(j.tables, t))
	columns := slices.Concat([]*column{t.rowid}, t.columns, t.removed)
	j.db.exec(fmt.Sprintf("CREATE TABLE %[1]s(%s, %s, %s); CREATE UNIQUE INDEX %[1]s_live ON %[1]s(live, op) WHERE live NOT NULL",
		t.entries, entryColumns, list(columns, beforeField), list(columns, afterField)))
}

// count returns the number of t's entries that meet a condition.
func (j *job) count(t *table, c condition) int64 { return j.db.number("SELECT count(*)" + t.where(c)) }

// has reports whether one of t's entries meets a condition.
func (j *job) has(t *table, c condition) bool {
	return t.entries != "" && j.db.number("SELECT EXISTS(SELECT 1"+t.where(c)+")") == 1
}

// reverses reports whether a change of the given kind to t is undone once the script has run.
func (j *job) reverses(t *table, op operation) bool {
	return t.selected && j.has(t, all(was(op), reversed()))
}

// set updates t's entries that meet a condition, and returns their number.
func (j *job) set(t *table, assignments string, c condition, args ...any) int64 {
	return j.db.exec(fmt.Sprintf("UPDATE %s AS e SET %s WHERE %s", t.entries, assignments, c), args...)
}

// move changes the state of the entries that meet a condition, and returns their number.
func (j *job) move(t *table, from, to state, why string, c condition) int64 {
	return j.set(t, "state = ?, why = ?", all(is(from), c), to, why)
}

// pick selects the entries that meet a condition, and returns their number.
func (j *job) pick(t *table, c condition) int64 { return j.move(t, left, picked, "", c) }

// pickColumns selects some columns of the updates that meet a condition, and returns the number of those updates.
func (j *job) pickColumns(t *table, columns []*column, c condition) int64 {
	return j.set(t, "state = ?, only = ifnull(only, '') || ?", all(anyOf(is(left), partlyPicked), c), picked, list(columns, tag))
}

// alreadyReversed records that the picked entries that meet a condition need no statement.
func (j *job) alreadyReversed(t *table, c condition) { j.move(t, picked, already, "", c) }

// conflict turns the picked entries that meet a condition into conflicts.
func (j *job) conflict(t *table, why string, c condition) { j.move(t, picked, conflicting, why, c) }
