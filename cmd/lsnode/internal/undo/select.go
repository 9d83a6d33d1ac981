package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// UnrelatedError means that the transactions made independent changes to several tables. Some are probably innocent.
type UnrelatedError struct {
	Range   string
	Tables  []string // one line for each affected table
	Command string   // names all those tables
}

func (e *UnrelatedError) Error() string {
	return e.Range + " changed unrelated tables; pass --table for each table whose changes were a mistake"
}

// List describes the tables to choose from.
func (e *UnrelatedError) List() string {
	return "Changes of " + e.Range + ":\n  " + strings.Join(e.Tables, "\n  ") +
		"\nIf all of them belong to the mistake, run:\n  " + e.Command
}

// selectEntries picks the entries of the chosen tables, and then those that follow a picked entry.
func (j *job) selectEntries() {
	j.checkTables()
	j.checkColumns()
	if j.chosen = j.Tables; len(j.Tables) == 0 {
		j.requireRelated()
	}
	for _, t := range j.touched() {
		if !j.chose(t) {
			continue
		}
		if len(j.Columns) > 0 {
			j.pickColumns(t, j.reversedColumns(t), all(was(updated), j.included(t)))
		}
		j.pick(t, j.included(t))
		t.selected = j.has(t, is(picked)) || len(t.recreate) > 0
	}
	j.pickCascades()
	for _, l := range j.links {
		if l.child.touched && l.parent.selected && j.pickColumns(l.child, l.from, l.nulled(is(picked))) > 0 {
			l.child.selected = true
		}
		if l.child.selected && l.parent.selected {
			j.set(l.child, assign(l.from, beforeField, after), all(is(picked), l.nulledThenDeleted(is(picked))))
		}
	}
	for _, t := range j.selected() {
		j.narrow(t)
	}
}

func (j *job) checkTables() {
	for _, name := range j.Tables {
		known := slices.ContainsFunc(j.tables, func(t *table) bool { return t.named(name) }) ||
			slices.ContainsFunc(slices.Concat(j.schema, j.lost), func(o object) bool { return sameName(o.Table, name) })
		if !known {
			j.db.fail(fmt.Errorf("the database has no table %q; check the name", name))
		}
	}
}

// checkColumns rejects unknown columns. It requires a renamed column's old name, because the recorder has to recognize
// the column before it reaches the rename.
func (j *job) checkColumns() {
	var known []string
	for _, t := range j.tables {
		if !j.chose(t) {
			continue
		}
		for _, c := range slices.Concat(t.columns, t.removed) {
			known = append(known, c.original, c.name)
			if t.touched && hasName(j.Columns, c.name) && !hasName(j.Columns, c.original) {
				j.db.fail(fmt.Errorf("column %q of table %q had another name before the mistake; pass%s",
					c.name, t.def.Name, repeatFlag("--column", []string{c.original})))
			}
		}
	}
	for _, name := range j.Columns {
		if !hasName(known, name) {
			j.db.fail(fmt.Errorf("the selected tables have no column %q; check the name", name))
		}
	}
}

// reversedColumns returns the columns of t whose updates the user wants reversed.
func (j *job) reversedColumns(t *table) []*column {
	return slices.DeleteFunc(slices.Concat(t.writable(), t.removed), func(c *column) bool { return !j.reversesColumn(c) })
}

// included holds for the kinds of change that the user wants reversed.
func (j *job) included(t *table) condition {
	wantedUpdate := when(j.Updates)
	if len(j.Columns) > 0 {
		wantedUpdate = anyOf(perColumn(j.reversedColumns(t), coversColumn)...)
	}
	return anyOf(was(deleted), all(was(updated), wantedUpdate), all(was(inserted), when(j.Inserts)))
}

// pickCascades picks the rows that were deleted or inserted together with a picked parent.
func (j *job) pickCascades() {
	var dependencies []dependency
	for _, l := range j.links {
		for _, op := range []operation{deleted, inserted} {
			if j.has(l.child, all(was(op), is(left))) {
				dependencies = append(dependencies, dependency{source: l.parents(was(op)), target: l.children(was(op))})
			}
		}
	}
	for more := true; more; {
		more = false
		j.spread(left, picked, dependencies)
		for _, t := range j.touched() {
			if t.selected || !j.has(t, is(picked)) {
				continue
			}
			t.selected = true
			if t.dropped && j.pick(t, was(deleted)) > 0 { // A table returns whole.
				more = true
			}
		}
	}
}

// narrow reduces the partly picked updates to their picked columns. Their other changes count as left.
func (j *job) narrow(t *table) {
	leavesChanges := all(partlyPicked, not(t.everyChanged(columnPicked)))
	fields := "op"
	if t.reset { // The row may have been replaced, and then a conflict shows its values.
		columns := slices.Concat([]*column{t.rowid}, t.columns, t.removed)
		fields += ", " + list(columns, beforeField) + ", " + list(columns, afterField)
	}
	rest := sqlscript.Join(perColumn(t.writable(), func(c *column) string {
		return fmt.Sprintf("iif(%s, '', '%s')", anyOf(unchanged(c), columnPicked(c)), tag(c))
	}), " || ")
	j.db.exec(fmt.Sprintf("INSERT INTO %s(%s, rest) SELECT %[2]s, %s%s", t.entries, fields, rest, t.where(leavesChanges)))
	j.set(t, assign(slices.Concat(t.columns, t.removed), beforeField, choose(columnPicked, before, after)), partlyPicked)
}

// requireRelated fails if more than one table has included entries that follow no entry of another table. Rows decide
// this, not the schema: sessions refer to users, but one user's logout is unrelated to another's deletion.
func (j *job) requireRelated() {
	var independent, dependent, affected []string
	for _, t := range j.touched() {
		included := j.included(t)
		var follows []condition
		for _, l := range j.links {
			if l.child == t && l.parent != t {
				follows = append(follows, l.cascaded(), l.nulled(always))
			}
		}
		counts := j.countByOp(t, included)
		line := t.def.Name + ": " + counts.String()
		if len(t.recreate) > 0 {
			line = t.def.Name + ": dropped"
		} else if counts.Total() == 0 {
			continue
		}
		if t.gained > 0 && !j.Inserts {
			line += "; " + describeGain(t.gained)
		}
		affected = append(affected, t.def.Name)
		if counts.Total() == 0 || j.has(t, all(included, not(anyOf(follows...)))) {
			independent = append(independent, line)
			j.chosen = append(j.chosen, t.def.Name)
		} else {
			dependent = append(dependent, line+" (these come along with the rows that they refer to)")
		}
	}
	if len(independent) == 0 { // The tables refer to each other.
		j.chosen = affected
	}
	if len(independent) > 1 {
		j.db.fail(&UnrelatedError{j.result.Range(), append(independent, dependent...), j.withTables(affected...).command()})
	}
}
