package sqldiff

import (
	"slices"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// object is a row of sqlite_schema that has an SQL definition.
type object = sqlscript.Object

// find returns the object with the given kind and name, ignoring the name's case.
func find(all []object, kind, name string) (object, bool) {
	i := slices.IndexFunc(all, func(o object) bool { return o.Kind == kind && sqltext.Fold(o.Name) == sqltext.Fold(name) })
	if i < 0 {
		return object{}, false
	}
	return all[i], true
}

// withoutShadows removes the shadow tables of virtual tables, with their indexes and triggers.
func withoutShadows(all []object) []object {
	virtual := slices.DeleteFunc(slices.Clone(all), func(o object) bool { return !o.Virtual() })
	return slices.DeleteFunc(slices.Clone(all), func(o object) bool {
		return !o.Virtual() && slices.ContainsFunc(virtual, func(v object) bool {
			return rows.IsShadowTable(v.Name, v.SQL, o.Table)
		})
	})
}

// compareSchemas compares the schema of the current database with that of the quarantined copy, which holds
// commits that a failover discarded. It generates CREATE statements for objects that only the copy has created.
// Other differences become SQL comments.
//
// If the last state that both databases shared is known, changes made only in the current database are ignored.
func (c *comparison) compareSchemas() {
	for _, o := range c.kept.schema {
		now, there := find(c.now.schema, o.Kind, o.Name)
		before, was := find(c.branch.schema, o.Kind, o.Name)
		switch {
		// The schema object o comes from the quarantined copy of the database. There is nothing to restore if
		// the current database defines o identically, or if the copy has not changed o since the two diverged.
		case there && o.SQL == now.SQL, was && o.SQL == before.SQL:
			continue
		case there:
			c.note("%s %s is different now:\n%s", o.Kind, sqltext.QuoteName(o.Name), now.SQL)
			c.note("in quarantine:\n%s", o.SQL)
		case was:
			c.note("%s %s no longer exists; in quarantine it was changed:\n%s", o.Kind, sqltext.QuoteName(o.Name), o.SQL)
		default:
			after := createOthers
			if o.Kind == "table" {
				after = createTables
			}
			c.plan.add(&step{phase: after, about: "only in quarantine: " + o.Kind + " " + sqltext.QuoteName(o.Name), sql: o.SQL})
		}
		c.schema++
	}
	for _, o := range c.branch.schema {
		if _, kept := find(c.kept.schema, o.Kind, o.Name); kept {
			continue
		}
		if now, there := find(c.now.schema, o.Kind, o.Name); there {
			c.schema++
			c.note("only now, and not in quarantine: %s %s\n%s", o.Kind, sqltext.QuoteName(o.Name), now.SQL)
		}
	}
}

// tableNames returns the ordinary tables of the quarantined copy. It skips virtual tables, and adds a
// comment to the output for each.
func (c *comparison) tableNames() (names []string) {
	for _, o := range c.kept.schema {
		switch {
		case o.Virtual():
			c.note("the rows of virtual table %s are not compared; inspect them in an export", sqltext.QuoteName(o.Name))
		case o.Kind == "table":
			names = append(names, o.Name)
		}
	}
	return names
}

// writes reports whether the generated SQL changes rows of a table.
func (c *comparison) writes(table string) bool {
	t := c.diffs[sqltext.Fold(table)]
	return t != nil && c.plan.hasRemaining(t)
}
