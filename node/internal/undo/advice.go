package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/shellword"
)

// omitAdvice tells the reviewer how to edit the script without failing its checks.
const omitAdvice = `To omit a row, delete its line. The last row of a list must not end with a comma.
If the next check says "changed = N", lower N by one. To omit a whole list, delete its statement, and make that
check "changed = 0". The SQL fails if an omission leaves a row without its parent.`

// command returns the undo command that has these options.
func (o Options) command() string {
	flags := fmt.Sprintf("--txid %d", o.First)
	if !o.LookBack {
		flags += fmt.Sprintf("-%d", o.Last)
	}
	flags += repeatFlag("--table", o.Tables)
	if o.Updates {
		flags += " --include updates"
	}
	if o.Inserts {
		flags += " --include inserts"
	}
	return o.Undo(flags + repeatFlag("--column", o.Columns))
}

// repeatFlag returns the flag once for each distinct name.
func repeatFlag(flag string, names []string) (flags string) {
	for i, name := range names {
		separator := " "
		if strings.HasPrefix(name, "-") {
			separator = "="
		}
		if !hasName(names[:i], name) {
			flags += " " + flag + separator + shellword.Quote(name)
		}
	}
	return flags
}

// withTables returns the user's options with more tables.
func (j *job) withTables(names ...string) Options {
	o := j.Options
	o.Tables = slices.Concat(j.chosen, names)
	return o
}

// adviseTables prints the command for the deleted rows that are left. Without declared foreign keys, nothing shows
// whether they belong to the restored rows.
func (j *job) adviseTables() {
	var others []string
	for _, t := range j.touched() {
		staysDropped := !t.selected && len(t.recreate) > 0
		if staysDropped || j.has(t, all(was(deleted), is(left))) {
			others = append(others, t.def.Name)
		}
	}
	if len(others) > 0 {
		j.result.note("Other tables lost rows too. If those belong to the mistake, run:\n  %s", j.withTables(others...).command())
	}
}

// adviseColumns suggests the changed columns that have no conflict.
func (j *job) adviseColumns() {
	if len(j.overwritten) == 0 || !j.Updates {
		return
	}
	o := j.withTables()
	o.Columns = nil
	for _, t := range j.selected() {
		for _, c := range t.writable() {
			eligible := j.chose(t) && j.reversesColumn(c) && !hasName(j.overwritten, c.original)
			if eligible && j.has(t, all(was(updated), anyOf(is(picked), is(conflicting)), changed(c))) {
				o.Columns = append(o.Columns, c.original)
			}
		}
	}
	if len(o.Columns) > 0 {
		j.result.note("To reverse only the columns that have no conflict, run:\n  %s", o.command())
	}
}

// adviseOnLastValues names the columns in which restored rows keep an update of the range. No count shows those
// updates, and a parent's counter would silently disagree with its restored children.
func (j *job) adviseOnLastValues(t *table) {
	updatedThenDeleted := all(was(deleted), is(picked), notNull(after)(t.rowid))
	if !t.open || !j.chose(t) || !j.has(t, updatedThenDeleted) {
		return
	}
	var names []string
	for _, c := range t.restorable() {
		if c != t.rowid && j.has(t, all(updatedThenDeleted, changed(c))) {
			names = append(names, c.original)
		}
	}
	if len(names) > 0 {
		j.result.note("Some rows of %s were updated before their deletion, and return with their last values, such as a lowered counter.\n"+
			"To reverse the range's updates of those columns, in other rows too, also pass%s.", t.quoted(), repeatFlag("--column", names))
	}
}

// adviseOnReusedIDs explains the IDs of t that another row has, or may have.
func (j *job) adviseOnReusedIDs(t *table, account Table) {
	sync := "run lsnode sync NAME --archived on the primary"
	if j.litestream {
		sync = "wait until Litestream has synced"
	}
	if len(t.key()) == 1 && j.has(t, all(conflictsBecause(whyKeyTaken), every(t.key(), isInteger(before)))) {
		j.result.note("If a newer row of %s has reused an ID, move that row and all references to it to an unused ID,\n"+
			"higher than the deleted ones, in one transaction that changes nothing else.\n"+
			"Then %s, and run lsnode undo again.\n"+
			"Do not move a row that an earlier undo restored and that has changed since.", t.quoted(), sync)
	}
	if t.reset != nil && account.Conflicts.Updated > 0 && j.updatedRowHasChildren(t, is(conflicting), all(is(conflicting), t.mayBeReplaced())) {
		o := j.withTables(t.def.Name)
		o.Updates = true
		o.Columns = nil
		j.result.note("Table %s may have been emptied and seeded, so compare both versions of its updated rows in the conflicts.\n"+
			"--include updates would overwrite the newer version with the older one, and restore the rows that refer to it:\n  %s\n"+
			"If that has conflicts too, write the older values yourself, %s, and run lsnode undo again.", t.quoted(), o.command(), sync)
	}
	assignsOldIDs := t.reusesIDs() || t.reset != nil
	if account.Left.Updated == 0 || !assignsOldIDs {
		return
	}
	if account.Reversed.Deleted > 0 || j.updatedRowHasChildren(t, is(picked), is(left)) {
		j.result.note("An updated row of %s may be a deleted row whose ID was reused immediately; "+
			"lsnode changes --each shows its old values.", t.quoted())
	}
}

// updatedRowHasChildren reports whether the reversal of such a child writes a reference to such an updated row of t.
func (j *job) updatedRowHasChildren(t *table, child, parent condition) bool {
	return slices.ContainsFunc(j.links, func(l link) bool {
		return l.parent == t && l.child.selected && j.has(l.child, all(child, l.needs(was(updated), parent)))
	})
}
