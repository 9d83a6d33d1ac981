package rows

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Table describes a table, as defined by its CREATE TABLE statement.
type Table struct {
	Name         string
	SQL          string
	Root         uint32
	WithoutRowid bool
	Strict       bool
	Columns      []Column // excludes virtual generated columns, which are not stored
	Alias        int      // index of the column that aliases the rowid, or -1
	Primary      []int    // declared primary key, as indices of Columns
	// Internal is true if the table is known to be a shadow table, in which a virtual table stores its content.
	Internal bool
	record   []int // column index for each field of a stored record
	keys     int   // number of leading key fields in a WITHOUT ROWID record

	// order holds the collation and sort direction of each primary key field of a WITHOUT ROWID table.
	order []keyOrder
}

// Column describes a stored column.
type Column struct {
	Name           string
	Type           string
	Default        Value // value for rows written before the column was added
	defaultUnknown bool  // parseTable could not evaluate the default expression
	affinity       byte
	virtual        bool   // A virtual generated column; used only within parseTable.
	collation      string // Declared collation; used only within parseTable.
}

const (
	affBlob    = 'A'
	affText    = 'B'
	affNumeric = 'C'
	affInteger = 'D'
	affReal    = 'E'
)

// affinity returns the affinity of a declared type, using SQLite's substring rules.
func (t *Table) affinity(typ string) byte {
	if typ == "" || t.Strict && Fold(typ) == "any" {
		return affBlob
	}
	s := Fold(typ)
	has := func(parts ...string) bool {
		for _, p := range parts {
			if strings.Contains(s, p) {
				return true
			}
		}
		return false
	}
	switch {
	case has("int"):
		return affInteger
	case has("char", "clob", "text"):
		return affText
	case has("blob"):
		return affBlob
	case has("real", "floa", "doub"):
		return affReal
	}
	return affNumeric
}

// Fold converts the ASCII letters of s to lower case, which is how SQLite compares identifiers.
func Fold(s string) string { return sqltext.Fold(s) }

func (t *Table) columnIndex(name string) int {
	for i, c := range t.Columns {
		if Fold(c.Name) == Fold(name) {
			return i
		}
	}
	return -1
}

// row decodes a record into column values. Columns added after the record was written get their defaults.
func (t *Table) row(e encoding, rowid int64, record []byte) ([]Value, error) {
	row := make([]Value, len(t.Columns))
	n := 0
	err := e.fields(record, func(i int, v Value) error {
		if i >= len(t.record) {
			return fmt.Errorf("%w: a row of table %q has more than %d fields", ErrCorrupt, t.Name, len(t.record))
		}
		c := t.record[i]
		if v.Kind == Integer && t.Columns[c].affinity == affReal {
			v = Value{Kind: Real, Real: float64(v.Int)}
		}
		row[c] = v
		n++
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, c := range t.record[min(n, len(t.record)):] {
		if t.Columns[c].defaultUnknown {
			return nil, fmt.Errorf("%w: column %q in table %q", ErrDefault, t.Columns[c].Name, t.Name)
		}
		row[c] = t.Columns[c].Default
	}
	if t.Alias >= 0 {
		row[t.Alias] = Value{Kind: Integer, Int: rowid}
	}
	return row, nil
}

// rowKey encodes the primary key of a row in a WITHOUT ROWID table.
func (t *Table) rowKey(row []Value) string {
	var b []byte
	for _, c := range t.record[:t.keys] {
		b = row[c].appendKey(b)
	}
	return string(b)
}
