package undo

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// This file follows tables through schema changes. Pages show only a migration's result, so some changes are
// ambiguous. Those set the table's doubt, which turns its entries into conflicts.

const renumbered = "the table has no primary key, and VACUUM or a migration may have renumbered its rows"

func (r *recorder) add(def *rows.Table) {
	t := newTable(def)
	r.tables = append(r.tables, t)
	r.byName[sqltext.Fold(def.Name)] = t
}

// schemaEvent handles a created, altered or dropped table. t is the last table that had the event's name, or nil.
func (r *recorder) schemaEvent(t *table, e rows.Event) {
	switch e.Op {
	case rows.TableDropped:
		r.drop(t, e.Table)
	case rows.TableCreated:
		if t != nil {
			r.revive(t, e.Table)
			return
		}
		r.add(e.Table)
		for _, gone := range r.dropped {
			gone.notes = append(gone.notes, fmt.Sprintf("Table %s appeared when %s was dropped, so that may have been a rename.",
				sqltext.QuoteName(e.Table.Name), gone.quoted()))
		}
	case rows.TableAltered:
		was := r.byName[sqltext.Fold(e.Was.Name)]
		delete(r.byName, sqltext.Fold(e.Was.Name))
		if t != nil && t != was { // A migration has built a copy of t under another name.
			was.dropped = true
			r.revive(t, e.Table)
			return
		}
		r.byName[sqltext.Fold(e.Table.Name)] = was
		r.alter(was, e)
	}
}

// drop records the rows of a table that the mistake dropped as deleted.
func (r *recorder) drop(t *table, def *rows.Table) {
	t.dropped = true
	if t.def.Internal {
		return
	}
	r.dropped = append(r.dropped, t)
	if r.later {
		return
	}
	t.touched = true
	t.recreate = slices.DeleteFunc(slices.Clone(r.schema), func(o object) bool { return !sameName(o.Table, t.def.Name) })
	r.prepare(t)
	r.db.fail(r.player.DroppedRows(def, func(e rows.Event) error {
		r.mistakenRow(t, e)
		return r.db.err
	}))
}

// revive continues a dropped table with a new table of the same name.
func (r *recorder) revive(t *table, def *rows.Table) {
	t.dropped = false
	t.revived = t.revived || len(t.recreate) > 0
	t.recreate = nil
	e := rows.Event{Op: rows.TableAltered, Table: def, Was: t.def}
	for _, c := range def.Columns {
		e.From = append(e.From, t.index(c.Name))
	}
	key := t.key()
	r.alter(t, e)
	if !slices.Equal(key, t.key()) {
		t.doubt = "the table's primary key has changed"
	}
}

func (r *recorder) alter(t *table, e rows.Event) {
	old := t.columns
	next := len(old) + len(t.removed) + 1
	t.def = e.Table
	t.names = append(t.names, e.Table.Name)
	t.columns = nil
	t.queries = nil
	t.altered = true
	t.from = e.From
	if i := renamedAside(e); i >= 0 {
		t.doubt = replaced(e.Table.Columns[i].Name)
	}
	t.migrated = t.migrated || !r.later
	for i, def := range e.Table.Columns {
		if from := e.From[i]; from >= 0 {
			c := old[from]
			c.guessed = !sameName(c.name, def.Name)
			if c.guessed && !sameName(def.Type, e.Was.Columns[from].Type) {
				t.doubt = replaced(def.Name)
			}
			c.name = def.Name
			t.columns = append(t.columns, c)
			continue
		}
		c := &column{id: next, name: def.Name, original: def.Name, added: true, late: r.later}
		t.columns = append(t.columns, c)
		if t.entries != "" {
			r.db.exec(fmt.Sprintf("ALTER TABLE %[1]s ADD %[2]s; ALTER TABLE %[1]s ADD %[3]s", t.entries, beforeField(c), afterField(c)))
			r.set(t, beforeField(c)+" = ?1, "+afterField(c)+" = ?1", "?1 NOT NULL", driverValue(def.Default))
		}
		next++
	}
	for i, c := range old {
		if slices.Contains(e.From, i) {
			continue
		}
		t.removed = append(t.removed, c)
		if !r.later {
			t.warnings = append(t.warnings, r.droppedColumn(t, e.Was, c))
		}
	}
	t.notes = append(t.notes, fmt.Sprintf("Transaction %d altered table %s (%s). The table keeps that definition.",
		r.player.At.TXID, t.quoted(), cmp.Or(replay.DescribeAlter(e), "same columns")))
}

// renamedAside returns the position of a column that may have been renamed to free its name for an appended column, or
// -1. Matching by name misreads that migration, and an emptied table has no values that would show it.
func renamedAside(e rows.Event) int {
	found := -1
	for i, was := range e.Was.Columns {
		switch to := slices.Index(e.From, i); {
		case to == i:
		case to >= len(e.Was.Columns) && e.From[i] < 0 && sameName(was.Type, e.Table.Columns[i].Type):
			found = i
		default:
			return -1
		}
	}
	return found
}

func replaced(column string) string {
	return "column " + sqltext.QuoteName(column) + " is either a renamed column or a new one"
}

// droppedColumn explains how to recover a column that the mistake dropped.
func (r *recorder) droppedColumn(t *table, was *rows.Table, c *column) string {
	match := condition("o.rowid = n.rowid")
	if !t.keyless() {
		match = every(t.key(), equal(rowAs("o"), current))
	}
	return fmt.Sprintf("Column %s of table %s was dropped, which is not undone. To copy its values, add the column again, and run\n"+
		"  %s\nThen, in sqlite3 on the primary:\n  ATTACH 'before.db' AS old; UPDATE %[2]s AS n SET %[1]s = o.%[1]s FROM old.%[4]s AS o WHERE %s;",
		sqltext.QuoteName(c.name), t.quoted(), r.restoreCommand(r.player.At.First-1), sqltext.QuoteName(was.Name), match)
}

// observe looks for evidence that a migration in the current restore point was misread.
func (t *table) observe(e rows.Event) {
	t.seen[e.Op] = true
	for i, c := range t.columns {
		if e.Op != rows.Update || e.Before[i].Equal(e.After[i]) {
			continue
		}
		if c.guessed { // A rename changes no value.
			t.doubt = replaced(c.name)
		}
		// A name has moved to another position, but its value has stayed behind.
		if to := slices.Index(t.from, i); to >= 0 && e.After[i].Equal(e.Before[to]) && !e.After[to].Equal(e.Before[to]) {
			t.doubt = replaced(c.name)
		}
	}
}

// done completes a restore point.
func (r *recorder) done(p replay.Point) error {
	if p.Gap {
		r.result.Notes = append(r.result.Notes, "Note that "+p.DescribeGap()+".")
	}
	if p.Resized && (!r.later || !r.sameTables()) {
		return errors.New(p.DescribeGap() + "; use lsnode restore and copy the rows")
	}
	for _, t := range r.tables {
		// Together with other changes, renumbered rows look like updates, or like deletes and inserts.
		if t.keyless() && (p.Resized || p.Schema && (t.seen[rows.Update] || t.seen[rows.Delete] && t.seen[rows.Create])) {
			t.doubt = renumbered
		}
		clear(t.seen)
		t.from = nil
		for _, c := range t.columns {
			c.guessed = false
		}
	}
	r.dropped = nil
	clear(r.oldIDVacated)
	if p.Schema && !r.later {
		before := r.schema
		r.readSchema()
		r.lost = append(r.lost, slices.DeleteFunc(before, r.exists)...)
	}
	return r.db.err
}

// sameTables reports whether the recorder knows the definition of every current table.
func (r *recorder) sameTables() bool {
	return !slices.ContainsFunc(r.player.Tables(), func(def *rows.Table) bool {
		t := r.byName[sqltext.Fold(def.Name)]
		return t == nil || t.dropped || t.def.SQL != def.SQL
	})
}

// readSchema reads the schema at the current restore point, and returns the database's encoding.
func (r *recorder) readSchema() (encoding string) {
	db := openScratch(r.db.ctx, r.path, readOnly)
	r.schema = db.objects()
	db.each("PRAGMA encoding", func(row []any) { encoding = text(row[0]) })
	r.db.fail(db.close())
	return encoding
}
