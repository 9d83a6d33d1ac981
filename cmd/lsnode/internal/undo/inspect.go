package undo

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// inspect reads the newest schema. It creates the tables that the mistake dropped, so that they can be queried.
func (j *job) inspect() {
	j.schema = j.db.objects()
	j.triggers = sqlscript.NewTriggers(j.schema)
	for _, o := range j.schema {
		if o.Virtual() {
			j.inspectVirtual(o)
		}
	}
	for _, t := range j.touched() {
		j.inspectTable(t)
		// Litestream updates its own table as it syncs, which would make every mistaken update look unrelated.
		if t.named("_litestream_seq") && !t.named(j.Tables...) {
			t.touched = false
		}
	}
	j.readLinks()
	for _, o := range j.lost {
		withTable := slices.ContainsFunc(j.tables, func(t *table) bool { return t.dropped && t.named(o.Table) })
		if (o.Kind != "table" || o.Virtual()) && !withTable && !j.exists(o) && j.asked(o.Table) {
			j.result.warn("The %s %s was dropped, which is not undone. Its definition was:\n  %s;", o.Kind, sqltext.QuoteName(o.Name), o.SQL)
		}
	}
}

// asked reports whether the user's choice of tables includes a name.
func (j *job) asked(name string) bool { return len(j.Tables) == 0 || hasName(j.Tables, name) }

// present reports whether the table exists, or can be created again.
func (t *table) present() bool { return !t.dropped || len(t.recreate) > 0 }

func (j *job) inspectTable(t *table) {
	if !t.present() {
		t.doubt = "the table has been dropped since, or renamed during another migration"
	} else if t.dropped {
		if _, err := j.db.try(t.def.SQL); err != nil {
			t.recreate = nil
			t.doubt = "the table cannot be created again: " + err.Error()
			t.warnings = append(t.warnings, fmt.Sprintf("Table %s cannot be created again: %v.", t.quoted(), err))
		}
	}
	for _, other := range j.tables {
		if other != t && !t.dropped && !other.dropped && t.named(other.def.Name) {
			t.warnings = append(t.warnings, fmt.Sprintf("Table %s was renamed to %s, and another table has its name now. "+
				"The SQL changes only %[2]s; copy the rows to %[1]s if they belong there.", other.quoted(), t.quoted()))
		}
	}
	var names []string
	j.db.each("SELECT name, hidden FROM pragma_table_xinfo(?, 'main')", func(row []any) {
		names = append(names, text(row[0]))
		if i := t.index(text(row[0])); i >= 0 {
			t.columns[i].generated = row[1] != int64(0)
		}
	}, t.def.Name)
	for _, t.rowid.name = range []string{"rowid", "_rowid_", "oid"} {
		if !hasName(names, t.rowid.name) {
			// A full-text index can outlive its table, and refers to rowids.
			t.keepsRowids = t.dropped && !t.keyless() && t.def.Alias < 0 && !t.def.WithoutRowid
			return
		}
	}
	if t.keyless() {
		t.doubt = "no key identifies the table's rows"
	}
}
