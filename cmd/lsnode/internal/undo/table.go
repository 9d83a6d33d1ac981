package undo

import (
	"math"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// table is one of the application's tables, followed through its renames and other alterations.
type table struct {
	def     *rows.Table // newest definition
	names   []string    // all of its names
	columns []*column   // parallel to def.Columns
	removed []*column   // columns that were dropped
	rowid   *column

	// entries names the scratch table with the changed rows, or is empty. See entryColumns.
	entries string
	touched bool             // the mistake changed rows, or dropped the table
	open    bool             // some entries are about rows that still existed after their change
	seen    map[rows.Op]bool // kinds of change in the current restore point
	queries *entryQueries    // for the current columns; nil until needed

	dropped  bool     // the table does not exist at present
	recreate []object // the table, its indexes and its triggers, if the mistake dropped it
	revived  bool     // the mistake dropped the table, and it was created again
	from     []int    // Event.From, if the current restore point altered the table
	altered  bool     // the definition changed during or after the mistake
	migrated bool     // the definition changed during the mistake
	doubt    string   // the reason why no entry can be reversed safely, or ""
	notes    []string // shown if the table is selected
	warnings []string // like notes, for parts of the mistake that are not undone
	selected bool
	gained   int64    // rows that the mistake inserted, even if it deleted them again
	reasons  []string // for its conflicts, once those are final

	// highestUnchanged is the rowid above which SQLite may have assigned IDs again during the mistake: a new row's ID is
	// higher than all existing IDs.
	highestUnchanged int64

	reset       bool // the mistake may have emptied and seeded the table
	keepsRowids bool // restored rows get their old rowids, although those are not the key
	renumbers   bool // some restored rows get new rowids
}

// column is a stored column, followed through its renames.
type column struct {
	id        int
	name      string
	original  string // its name before any rename
	added     bool   // added during or after the mistake
	late      bool   // added after the mistake, so a restored row gets its default
	guessed   bool   // matched by position with a column of another name, in the current restore point
	generated bool

	overwritten int64 // selected updates that conflict because the column has changed since
}

func newTable(def *rows.Table) *table {
	t := &table{def: def, names: []string{def.Name}, rowid: &column{}, seen: map[rows.Op]bool{}, highestUnchanged: math.MaxInt64}
	for i, c := range def.Columns {
		t.columns = append(t.columns, &column{id: i + 1, name: c.Name, original: c.Name})
	}
	return t
}

func (t *table) quoted() string { return sqltext.QuoteName(t.def.Name) }

// named reports whether the table has ever had one of the names.
func (t *table) named(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return hasName(t.names, name) })
}

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return sameName(other, name) })
}

// index returns the position of a column, or -1.
func (t *table) index(name string) int {
	return slices.IndexFunc(t.columns, func(c *column) bool { return sameName(c.name, name) })
}

func (t *table) keyless() bool { return len(t.def.Primary) == 0 }

// reusesIDs reports whether SQLite may give a deleted row's key to an unrelated row.
func (t *table) reusesIDs() bool {
	return (t.def.Alias >= 0 || t.keyless()) && !mentions(t.def.SQL, "autoincrement")
}

// key returns the columns that identify a row.
func (t *table) key() (key []*column) {
	if t.keyless() {
		return []*column{t.rowid}
	}
	for _, i := range t.def.Primary {
		key = append(key, t.columns[i])
	}
	return key
}

// writable returns the columns that a statement can set, with the rowid if that is the key.
func (t *table) writable() []*column {
	all := slices.DeleteFunc(slices.Clone(t.columns), func(c *column) bool { return c.generated })
	if t.keyless() {
		all = slices.Insert(all, 0, t.rowid)
	}
	return all
}

// restorable returns the writable columns that existed at the time of the mistake.
func (t *table) restorable() []*column {
	return slices.DeleteFunc(t.writable(), func(c *column) bool { return c.late })
}
