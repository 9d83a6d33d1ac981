package undo

import (
	"fmt"
	"slices"
	"strings"
)

// UnrelatedError means that the transactions made independent changes to several tables. Some are probably innocent.
type UnrelatedError struct {
	Range  string
	Tables []string // one line for each affected table
}

func (e *UnrelatedError) Error() string {
	return e.Range + " changed unrelated tables; pass --table for each table whose changes were a mistake"
}

// List describes the tables to choose from.
func (e *UnrelatedError) List() string {
	return "Changes of " + e.Range + ":\n  " + strings.Join(e.Tables, "\n  ")
}

// selectEntries picks the entries of the chosen tables, and then those that follow a picked entry.
func (j *job) selectEntries() {
	for _, name := range j.Tables {
		known := slices.ContainsFunc(j.tables, func(t *table) bool { return t.named(name) }) ||
			slices.ContainsFunc(slices.Concat(j.schema, j.lost), func(o object) bool { return sameName(o.table, name) })
		if !known {
			j.db.fail(fmt.Errorf("the database has no table %q; check the name", name))
		}
	}
	included := anyOf(was(deleted), all(was(updated), when(j.Updates)), all(was(inserted), when(j.Inserts)))
	if len(j.Tables) == 0 {
		j.requireRelated(included)
	}
	for _, t := range j.touched() {
		if len(j.Tables) == 0 || t.named(j.Tables...) {
			t.selected = j.pick(t, included) > 0 || len(t.recreate) > 0
		}
	}
	for more := true; more; {
		more = false
		for _, l := range j.links {
			if l.child.touched && l.parent.selected && j.pick(l.child, l.cascaded(is(picked))) > 0 {
				more = true
				l.child.selected = true
				if l.child.dropped { // A table returns whole.
					j.pick(l.child, was(deleted))
				}
			}
		}
	}
	for _, l := range j.links {
		if l.child.touched && l.parent.selected && j.pickColumns(l.child, l.from, l.nulled(is(picked))) > 0 {
			l.child.selected = true
		}
		if l.child.selected && l.parent.selected && !j.Updates {
			j.set(l.child, assign(l.from, beforeField, after), all(is(picked), l.nulledThenDeleted(is(picked))))
		}
	}
	for _, t := range j.selected() {
		j.narrow(t)
	}
}

// narrow reduces the updates that were picked for a nulled key to that key. Their other changes count as left.
func (j *job) narrow(t *table) {
	leavesChanges := all(partlyPicked, not(t.everyChanged(columnPicked)))
	j.db.exec("INSERT INTO " + t.entries + "(op) SELECT op" + t.where(leavesChanges))
	j.set(t, assign(slices.Concat(t.columns, t.removed), beforeField, choose(columnPicked, before, after)), partlyPicked)
}

// requireRelated fails if more than one table has included entries that follow no entry of another table. Rows decide
// this, not the schema: sessions refer to users, but one user's logout is unrelated to another's deletion.
func (j *job) requireRelated(included condition) {
	var independent, dependent []string
	for _, t := range j.touched() {
		var follows []condition
		for _, l := range j.links {
			if l.child == t && l.parent != t {
				follows = append(follows, l.cascaded(always), l.nulled(always))
			}
		}
		counts := j.countByOp(t, included)
		line := t.def.Name + ": " + counts.String()
		if len(t.recreate) > 0 {
			line = t.def.Name + ": dropped"
		} else if counts.Total() == 0 {
			continue
		}
		if counts.Total() == 0 || j.has(t, all(included, not(anyOf(follows...)))) {
			independent = append(independent, line)
		} else {
			dependent = append(dependent, line+" (these come along with the rows that they refer to)")
		}
	}
	if len(independent) > 1 {
		j.db.fail(&UnrelatedError{j.result.Range(), append(independent, dependent...)})
	}
}
