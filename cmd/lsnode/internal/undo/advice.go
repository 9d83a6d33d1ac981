package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/shellword"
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
	return o.Undo(flags + o.selection())
}

// selection returns the flags that select rows, each after a space.
func (o Options) selection() string {
	flags := repeatFlag("--table", o.Tables)
	if o.Updates {
		flags += " --include updates"
	}
	if o.Inserts {
		flags += " --include inserts"
	}
	return flags + repeatFlag("--column", o.Columns)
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

// advise adds the choices. Those that resolve conflicts come first.
func (j *job) advise() {
	j.adviseParents()
	for _, t := range j.touched() {
		j.adviseOnTakenValues(t)
		j.adviseOnReusedIDs(t)
		j.adviseOnReplacedRows(t)
	}
	j.adviseColumns()
	for _, t := range j.selected() {
		j.adviseOnLastValues(t)
	}
	j.adviseTables()
}

func (j *job) offer(c Choice) { j.result.Choices = append(j.result.Choices, c) }

// widerChoice returns the choice of a larger selection, and says what that does to the further rows of its tables.
func (j *job) widerChoice(condition string, o Options) Choice {
	wider := job{Options: o}
	var sum Counts
	for _, t := range j.touched() {
		if wider.chose(t) {
			c := j.countByOp(t, all(anyOf(is(left), conflictsBecause(whyReplaced)), wider.included(t)))
			sum = Counts{sum.Deleted + c.Deleted, sum.Updated + c.Updated, sum.Inserted + c.Inserted}
		}
	}
	return Choice{condition: condition, details: describeReversal(sum), command: o.command()}
}

// adviseParents offers only the tables without which selected rows cannot return.
func (j *job) adviseParents() {
	var parents []string
	for _, l := range j.links {
		if slices.Contains(l.child.reasons, l.whyParentLeft()) && !hasName(parents, l.parent.def.Name) {
			parents = append(parents, l.parent.def.Name)
		}
	}
	if len(parents) > 0 {
		j.offer(j.widerChoice("the parents in "+strings.Join(parents, ", ")+" were deleted by mistake too", j.withTables(parents...)))
	}
}

// adviseTables offers the deleted rows that are left. Without declared foreign keys, nothing shows whether they belong
// to the restored rows.
func (j *job) adviseTables() {
	var others, gaining []string
	for _, c := range j.result.Changes {
		if c.state == left && c.op == deleted {
			others = append(others, c.table)
		}
		if c.gained > 0 {
			gaining = append(gaining, fmt.Sprintf("%s (lost %d, gained %d)", c.table, c.rows, c.gained))
		}
	}
	o := j.withTables(others...)
	if len(others) == 0 || slices.ContainsFunc(j.result.Choices, func(c Choice) bool { return c.command == o.command() }) {
		return
	}
	choice := j.widerChoice("all the other tables lost their rows by mistake too", o)
	if len(gaining) > 0 {
		choice.details += "\nThese tables also gained rows, as they would in normal use: " + strings.Join(gaining, ", ") + ".\n" +
			"Remove the --table of each table whose rows were deleted on purpose."
	}
	j.offer(choice)
}

// adviseColumns offers the changed columns that have no conflict, if that reverses most of the selected updates.
// Otherwise the conflicts are in the very column that the user wants back.
func (j *job) adviseColumns() {
	var overwritten []string
	for _, t := range j.selected() {
		for _, c := range t.overwrittenColumns() {
			if !hasName(overwritten, c.original) {
				overwritten = append(overwritten, c.original)
			}
		}
	}
	if len(overwritten) == 0 || !j.Updates {
		return
	}
	o := j.withTables()
	o.Columns = nil
	var selected, reversible int64
	for _, t := range j.selected() {
		if !j.chose(t) {
			continue
		}
		columnConflicts := perColumn(t.overwrittenColumns(), func(c *column) condition { return conflictsBecause(whyOverwritten(c)) })
		candidate := all(was(updated), anyOf(is(picked), anyOf(columnConflicts...)))
		columns := slices.DeleteFunc(t.writable(), func(c *column) bool {
			return !j.reversesColumn(c) || hasName(overwritten, c.original) || !j.has(t, all(candidate, changed(c)))
		})
		o.Columns = append(o.Columns, perColumn(columns, func(c *column) string { return c.original })...)
		selected += j.count(t, all(was(updated), anyOf(is(picked), is(conflicting))))
		reversible += j.count(t, all(candidate, changed(columns...)))
	}
	if 2*reversible > selected {
		j.offer(Choice{
			condition: "all rows may keep their current " + strings.Join(overwritten, ", "),
			details: fmt.Sprintf("This reverses the other columns, in %d of %s. Remove each --column that was changed on purpose.\n"+
				"If a kept column was part of the mistake, apply this command's SQL, %s,\n"+
				"and then undo that column alone. Only its later edits then stay.",
				reversible, plural(selected, "updated row"), j.syncAdvice()),
			command: o.command(),
		})
	}
}

// adviseOnLastValues offers the columns in which restored rows keep an update of the range. No count shows those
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
	if len(names) == 0 {
		return
	}
	o := j.withTables(t.def.Name)
	o.Updates = true
	o.Columns = slices.Concat(j.Columns, names)
	choice := j.widerChoice(fmt.Sprintf("the mistake also changed %s in rows of %s before it deleted them", strings.Join(names, ", "), t.quoted()), o)
	choice.details = "Without this command, those rows return with their last values, such as a lowered counter.\n" + choice.details
	j.offer(choice)
}

// adviseOnEarlierLosses offers both readings of the rows that the look-back has found. The other choices depend on the
// range, so these come first.
func (j *job) adviseOnEarlierLosses() {
	if len(j.result.Earlier) == 0 {
		return
	}
	exact := j.withTables()
	exact.LookBack = false
	wider := exact
	for _, loss := range j.result.Earlier {
		wider.First = min(wider.First, loss.first.First)
	}
	exact.Tables = j.Tables
	j.result.Choices = slices.Insert(j.result.Choices, 0, Choice{
		condition: "the earlier rows were part of the mistake, as in a deletion that removes children first",
		details: "Run this before you apply any SQL. It includes them, but may revive other rows too.\n" +
			"The check covers one minute or one compacted restore point; lsnode changes --summary shows longer runs.",
		command: wider.command(),
	}, Choice{
		condition: "the earlier rows were removed on purpose, like finished jobs or revoked tokens",
		details:   "This prints the same SQL, and skips the check.",
		command:   exact.command(),
	})
}
