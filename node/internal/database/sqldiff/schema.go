package sqldiff

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/sqlscript"
	"github.com/lsnode/lsnode/walstream/rows"
	"github.com/lsnode/lsnode/walstream/sqltext"
)

// object is a row of sqlite_schema that has an SQL definition.
type object struct{ kind, name, table, sql string }

// find returns the object with the given kind and name, ignoring the name's case.
func find(all []object, kind, name string) (object, bool) {
	i := slices.IndexFunc(all, func(o object) bool { return o.kind == kind && sqltext.Fold(o.name) == sqltext.Fold(name) })
	if i < 0 {
		return object{}, false
	}
	return all[i], true
}

// virtual reports whether o is a virtual table.
func (o object) virtual() bool {
	return o.kind == "table" && strings.HasPrefix(strings.ToUpper(o.sql), "CREATE VIRTUAL")
}

// withoutShadows removes the shadow tables of virtual tables, with their indexes and triggers.
func withoutShadows(all []object) []object {
	virtual := slices.DeleteFunc(slices.Clone(all), func(o object) bool { return !o.virtual() })
	return slices.DeleteFunc(slices.Clone(all), func(o object) bool {
		return !o.virtual() && slices.ContainsFunc(virtual, func(v object) bool {
			return rows.IsShadowTable(v.name, v.sql, o.table)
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
		now, there := find(c.now.schema, o.kind, o.name)
		before, was := find(c.branch.schema, o.kind, o.name)
		switch {
		// The schema object o comes from the quarantined copy of the database. There is nothing to restore if
		// the current database defines o identically, or if the copy has not changed o since the two diverged.
		case there && o.sql == now.sql, was && o.sql == before.sql && c.branch != c.now:
			continue
		case there:
			c.note("%s %s is different now:\n%s", o.kind, sqltext.QuoteName(o.name), now.sql)
			c.note("in quarantine:\n%s", o.sql)
		case was:
			c.note("%s %s no longer exists; in quarantine it was changed:\n%s", o.kind, sqltext.QuoteName(o.name), o.sql)
		default:
			after := createOthers
			if o.kind == "table" {
				after = createTables
			}
			c.steps = append(c.steps, &step{phase: after, about: "only in quarantine: " + o.kind + " " + sqltext.QuoteName(o.name),
				sql: o.sql})
		}
		c.schema++
	}
	for _, o := range c.branch.schema {
		if _, kept := find(c.kept.schema, o.kind, o.name); kept {
			continue
		}
		if now, there := find(c.now.schema, o.kind, o.name); there {
			c.schema++
			c.note("only now, and not in quarantine: %s %s\n%s", o.kind, sqltext.QuoteName(o.name), now.sql)
		}
	}
}

// tableNames returns the ordinary tables of the quarantined copy. It skips virtual tables, and adds a
// comment to the output for each.
func (c *comparison) tableNames() (names []string) {
	for _, o := range c.kept.schema {
		switch {
		case o.virtual():
			c.note("the rows of virtual table %s are not compared; inspect them in an export", sqltext.QuoteName(o.name))
		case o.kind == "table":
			names = append(names, o.name)
		}
	}
	return names
}

// selectSuspendedTriggers chooses the triggers that the generated SQL drops and later recreates, so that its
// changes do not fire them. Two kinds of trigger stay in place:
//   - Triggers that mention a virtual table. The generated SQL does not write to virtual tables, so it relies
//     on these triggers to update them.
//   - Triggers that contain unprintable characters. Recreating them would put those characters into the SQL,
//     which is shown on the user's terminal.
func (c *comparison) selectSuspendedTriggers() {
	var virtual []*regexp.Regexp
	for _, o := range c.now.schema {
		if o.virtual() {
			virtual = append(virtual, regexp.MustCompile(`(^|\W)`+regexp.QuoteMeta(sqltext.Fold(o.name))+`(\W|$)`))
		}
	}
	for _, o := range c.now.schema {
		keeps := slices.ContainsFunc(virtual, func(name *regexp.Regexp) bool { return name.MatchString(sqltext.Fold(o.sql)) })
		if o.kind == "trigger" && c.writes(o.table) && !keeps && sqlscript.SafeToPrint(o.sql) {
			c.suspendedTriggers = append(c.suspendedTriggers, o)
		}
	}
}

// writes reports whether the generated SQL changes rows of a table.
func (c *comparison) writes(table string) bool {
	return slices.ContainsFunc(c.steps, func(s *step) bool {
		return s.stats != nil && sqltext.Fold(s.stats.Name) == sqltext.Fold(table)
	})
}

// triggerTargets returns the folded names in the bodies of the triggers that the generated SQL may fire, directly or
// through other triggers. They include every table that those triggers write.
func (c *comparison) triggerTargets() map[string]bool {
	names := map[string]bool{}
	for before := -1; before != len(names); {
		before = len(names)
		for _, o := range c.now.schema {
			if o.kind != "trigger" || slices.Contains(c.suspendedTriggers, o) {
				continue
			}
			if names[sqltext.Fold(o.table)] || c.writes(o.table) {
				o.addBodyNames(names)
			}
		}
	}
	return names
}

// addBodyNames adds the folded names in a trigger's body to a set.
func (o object) addBodyNames(names map[string]bool) {
	inBody := false
	for token := range sqltext.Tokens(o.sql) {
		if inBody && token.IsName() {
			names[sqltext.Fold(token.Value())] = true
		}
		inBody = inBody || token.Is("BEGIN")
	}
}
