package undo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// account collects the facts for the report, and lists the conflicts. The script is complete by now.
func (j *job) account() {
	r := j.result
	out := sqlscript.NewWriter(r.conflicts)
	for _, t := range j.touched() {
		j.suspectFirstRows(t)
		for _, s := range []state{picked, already, conflicting, left} {
			r.Changes = append(r.Changes, j.changes(t, s)...)
		}
		t.reasons = j.reasons(t, always)
		for _, why := range t.reasons {
			j.listConflicts(out, t, why)
		}
		j.noteReusedParent(t)
	}
	for _, t := range j.tables {
		if t.selected || j.chose(t) {
			r.Warnings = append(r.Warnings, t.warnings...)
		}
		if t.selected || t.migrated {
			r.Notes = append(r.Notes, t.notes...)
		}
	}
	for _, v := range j.virtual {
		j.reportVirtual(v)
	}
	j.db.fail(out.Flush())
}

// changes describes t's entries in one state. A dropped table is listed even if it had no rows.
func (j *job) changes(t *table, s state) (changes []Change) {
	counts := j.countByOp(t, is(s))
	dropped := len(t.recreate) > 0 && (s == picked && t.selected || s == left && !t.selected)
	for _, c := range []Change{
		{op: deleted, rows: counts.Deleted, dropped: dropped},
		{op: updated, rows: counts.Updated},
		{op: inserted, rows: counts.Inserted},
	} {
		if c.rows == 0 && !c.dropped {
			continue
		}
		c.table, c.state = t.def.Name, s
		if c.op == updated {
			c.columns = j.countByColumn(t, s)
		}
		if s == conflicting {
			c.reasons = j.reasons(t, was(c.op))
		}
		if s == left {
			c.flags = j.missingFlags(t, c)
		}
		if s == left && !j.chose(t) && counts.Total() > c.rows {
			c.also = j.countByOp(t, all(is(left), not(was(c.op)), j.included(t)))
		}
		if s == left && c.op == deleted {
			c.gained = t.gained
		}
		changes = append(changes, c)
	}
	return changes
}

func (j *job) countByOp(t *table, which condition) (c Counts) {
	counts := fmt.Sprintf("SELECT count(*) FILTER (WHERE %s), count(*) FILTER (WHERE %s), count(*) FILTER (WHERE %s)",
		was(deleted), was(updated), was(inserted))
	j.db.each(counts+t.where(which), func(row []any) { c = Counts{row[0].(int64), row[1].(int64), row[2].(int64)} })
	return c
}

// countByColumn returns the columns that t's updates in one state changed.
func (j *job) countByColumn(t *table, s state) (changes []columnChange) {
	columns := slices.Concat(t.writable(), t.removed)
	counts := list(columns, func(c *column) string { return fmt.Sprintf("count(*) FILTER (WHERE %s)", coversColumn(c)) })
	j.db.each("SELECT "+counts+t.where(all(was(updated), is(s))), func(row []any) {
		for i, c := range columns {
			change := columnChange{name: c.original, rows: row[i].(int64)}
			if s == conflicting {
				change.overwritten = c.overwritten
			}
			if change.rows > 0 {
				changes = append(changes, change)
			}
		}
	})
	return changes
}

// reasons returns the reasons for those of t's conflicts that meet a condition.
func (j *job) reasons(t *table, which condition) (reasons []string) {
	j.db.each("SELECT DISTINCT why"+t.where(all(is(conflicting), which)), func(row []any) { reasons = append(reasons, text(row[0])) })
	return reasons
}

// missingFlags returns the flags that the user has to add to select left rows.
func (j *job) missingFlags(t *table, c Change) string {
	var o Options
	if !j.chose(t) {
		o.Tables = []string{t.def.Name}
	}
	o.Updates = c.op == updated && !j.Updates
	o.Inserts = c.op == inserted && !j.Inserts
	for _, column := range c.columns {
		if len(j.Columns) > 0 && !hasName(j.Columns, column.name) {
			o.Columns = append(o.Columns, column.name)
		}
	}
	return strings.TrimSpace(o.selection())
}

// whyNotUnique starts SQLite's message, which continues with the columns, or with the name of an index on expressions.
const whyNotUnique = "UNIQUE constraint failed: "

// rivalKey returns the columns that identify the other row of a conflict: those of the violated UNIQUE constraint if
// SQLite names them, or else the key.
func (t *table) rivalKey(why string) (key []*column) {
	names, unique := strings.CutPrefix(why, whyNotUnique)
	for name := range strings.SplitSeq(names, ", ") {
		i := t.index(strings.TrimPrefix(name, t.def.Name+"."))
		if !unique || i < 0 {
			return t.key()
		}
		key = append(key, t.columns[i])
	}
	return key
}

// listConflicts writes the conflicts that have one reason, each with both versions.
func (j *job) listConflicts(out *sqlscript.Writer, t *table, why string) {
	now := t.writable()
	then := slices.DeleteFunc(slices.Concat(now, t.removed), func(c *column) bool { return c.late })
	rival := "0 FROM " + t.entries + " AS e"
	if t.present() {
		rival = fmt.Sprintf("%s, %s FROM %s AS e LEFT JOIN main.%s AS n ON %s",
			every(t.key(), notNull(current)), list(now, untyped(current)), t.entries, t.quoted(), every(t.rivalKey(why), equal(current, untyped(before))))
	}
	thenNames := list(then, columnName)
	nowNames := list(now, columnName)
	query := fmt.Sprintf("SELECT e.op, %s, %s WHERE %s AND e.why = ? ORDER BY e.id", list(then, before), rival, is(conflicting))
	j.db.each(query, func(row []any) {
		label := map[operation]string{deleted: "deleted", updated: "before the update", inserted: "inserted"}[operation(text(row[0]))]
		out.Comment("CONFLICT in %s: %s\n  %s: (%s) VALUES %s", t.quoted(), why, label, thenNames, literals(row[1:1+len(then)]))
		if rest := row[1+len(then):]; rest[0] == int64(1) {
			out.Comment("  now: (%s) VALUES %s", nowNames, literals(rest[1:]))
		} else {
			out.Comment("  now: no row has this key")
		}
	}, why)
}
