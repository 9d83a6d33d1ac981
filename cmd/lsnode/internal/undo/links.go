package undo

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// link is a foreign key. Its ON DELETE action is irrelevant, because frameworks such as Django cascade by themselves.
type link struct {
	child, parent *table
	from, to      []*column
	setsDefault   bool // ON DELETE SET DEFAULT
}

// readLinks fills j.links with the foreign keys of the present tables.
func (j *job) readLinks() {
	keys := j.db.foreignKeys()
	for _, child := range j.tables {
		for _, key := range keys {
			if child.present() && sameName(key.Child, child.def.Name) {
				j.addLink(child, key)
			}
		}
	}
}

// addLink adds a foreign key to j.links, unless it names a column that is not stored.
func (j *job) addLink(child *table, key sqlscript.ForeignKey) {
	l := link{child: child, setsDefault: key.SetsDefault}
	for _, t := range j.tables {
		if sameName(t.def.Name, key.Parent) {
			l.parent = t
		}
	}
	if l.parent == nil {
		return
	}
	for i := range key.From {
		from := child.index(key.From[i])
		to := l.parent.index(key.To[i])
		if key.To[i] == "" && i < len(l.parent.def.Primary) { // Only the archive knows a dropped parent's primary key.
			to = l.parent.def.Primary[i]
		}
		if from < 0 || to < 0 {
			return
		}
		l.from = append(l.from, child.columns[from])
		l.to = append(l.to, l.parent.columns[to])
	}
	j.links = append(j.links, l)
}

// linksFrom returns a table's foreign keys.
func (j *job) linksFrom(child *table) []link {
	return slices.DeleteFunc(slices.Clone(j.links), func(l link) bool { return l.child != child })
}

// referenceColumns returns the restorable columns that belong to a table's foreign keys.
func (j *job) referenceColumns(child *table) []*column {
	var from []*column
	for _, l := range j.linksFrom(child) {
		from = append(from, l.from...)
	}
	return slices.DeleteFunc(child.restorable(), func(c *column) bool { return !slices.Contains(from, c) })
}

// parentsFirst orders tables so that each follows the tables that it refers to, except in a cycle.
func (j *job) parentsFirst(tables []*table) []*table {
	return sqlscript.ParentsFirst(tables, func(child *table) (parents []*table) {
		for _, l := range j.linksFrom(child) {
			parents = append(parents, l.parent)
		}
		return parents
	})
}

// foreignKey returns the link with its newest names.
func (l link) foreignKey() sqlscript.ForeignKey {
	name := func(c *column) string { return c.name }
	return sqlscript.ForeignKey{Child: l.child.def.Name, Parent: l.parent.def.Name, From: perColumn(l.from, name), To: perColumn(l.to, name)}
}

// refers holds for a child's entry that refers to an entry of the parent that meets the conditions.
func (l link) refers(parent ...condition) condition {
	return matches(l.from, before, l.parents(parent...))
}

// refersInRestorePoint is like [link.refers] for two changes outside the mistake that are in the same restore point.
func (l link) refersInRestorePoint(parent condition) condition {
	return conditionf("(e.txid, %s) IN (SELECT e.txid, %s%s)", list(l.from, asText(before)), list(l.to, asText(before)), l.parent.where(parent))
}

// cascaded holds for a child that was deleted or inserted together with its parent.
func (l link) cascaded() condition {
	together := func(op operation) condition { return all(was(op), l.refers(was(op))) }
	return anyOf(together(deleted), together(inserted))
}

// detached holds if the child's update removed its reference.
func (l link) detached() condition {
	if l.setsDefault {
		return changed(l.from...)
	}
	return not(every(l.from, notNull(after)))
}

// nulled holds for a child whose update removed its reference to such a deleted parent.
func (l link) nulled(parent condition) condition {
	return all(was(updated), l.detached(), l.refers(was(deleted), parent))
}

// nulledThenDeleted is like [link.nulled] for a child that a later part of the mistake deleted.
func (l link) nulledThenDeleted(parent condition) condition {
	return all(was(deleted), not(l.hasReference()), matches(l.from, after, l.parents(was(deleted), parent)))
}

func (l link) hasReference() condition { return every(l.from, notNull(before)) }

// restoresReference holds for a child whose reversal writes a reference.
func (l link) restoresReference() condition {
	referenceChanged := all(was(updated), changed(l.from...))
	return all(anyOf(was(deleted), referenceChanged), l.hasReference())
}

// needs holds for a child whose reversal writes a reference to such a parent.
func (l link) needs(parent ...condition) condition {
	return all(l.restoresReference(), l.refers(parent...))
}

// orphaned holds for a reversed child whose parent is missing.
func (l link) orphaned() condition {
	if !l.parent.present() {
		return l.restoresReference()
	}
	parentMissing := not(l.parent.hasRow(conditionf("(%s) = (%s)", list(l.to, current), list(l.from, untyped(before)))))
	// Without enforcement, a reference can have dangled all along, and then it returns as it was. That is known only
	// if the parent's removal would have left an entry.
	if !l.child.altered && !l.parent.altered && slices.Equal(l.to, l.parent.key()) {
		return all(l.needs(always), parentMissing)
	}
	return all(l.restoresReference(), parentMissing)
}

// stillReferenced holds for a reversed parent if a row refers to the key that the reversal removed.
func (l link) stillReferenced() condition {
	references := fmt.Sprintf("SELECT %s FROM main.%s AS n", list(l.from, current), l.child.quoted())
	if t := l.child; t.selected { // A restored reference means the restored parent, even if the removed one had its key.
		restored := t.where(all(was(updated), is(picked), l.needs(was(deleted), is(picked))))
		references += " WHERE " + string(not(conditionf("(%s) IN (SELECT %s%s)", list(t.key(), current), list(t.key(), before), restored)))
	}
	referenced := func(v version) condition { return conditionf("(%s) IN (%s)", list(l.to, untyped(v)), references) }
	return anyOf(all(was(inserted), referenced(before)), all(was(updated), changed(l.to...), referenced(after)))
}

func (l link) whyReferenced() string { return "a row of " + l.child.quoted() + " refers to it" }

func (l link) whyParentLeft() string {
	return "it refers to a row of " + l.parent.quoted() + " that was deleted too; pass --table for that table"
}
