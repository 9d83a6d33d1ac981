package rows

import (
	"fmt"
	"strings"
)

var schemaTable = func() *Table {
	t, err := parseTable("sqlite_schema",
		"CREATE TABLE sqlite_schema(type TEXT, name TEXT, tbl_name TEXT, rootpage INT, sql TEXT)", 1)
	if err != nil {
		panic(err)
	}
	return t
}()

// objectOf converts a row of sqlite_schema to an object.
func objectOf(row []Value) object {
	o := object{kind: string(row[0].Bytes), name: string(row[1].Bytes), table: string(row[2].Bytes),
		sql: string(row[4].Bytes)}
	if root := row[3]; root.Kind == Integer && root.Int >= 0 && root.Int < 1<<32 {
		o.root = uint32(root.Int)
	}
	return o
}

// schema is the parsed content of sqlite_schema.
type schema struct {
	objects map[int64]object
	tables  map[string]*Table // Keyed by lower-case name.
	roots   map[uint32]*Table
}

// with returns a new schema with the given changes to sqlite_schema applied. It reuses the parsed
// definitions of unchanged tables. text is the database's text encoding.
func (s *schema) with(changes []Event, text encoding) (*schema, error) {
	now := &schema{objects: make(map[int64]object, len(s.objects)), tables: map[string]*Table{},
		roots: map[uint32]*Table{}}
	for id, o := range s.objects {
		now.objects[id] = o
	}
	for _, e := range changes {
		if e.Op == Delete {
			delete(now.objects, e.Rowid)
			continue
		}
		o := objectOf(e.After)
		now.objects[e.Rowid] = o
	}
	for _, o := range now.objects {
		// Skip everything but tables. Also skip virtual tables, whose root page is 0, and SQLite's internal tables.
		if o.kind != "table" || o.root == 0 || strings.HasPrefix(Fold(o.name), "sqlite_") {
			continue
		}
		name := Fold(o.name)
		t := s.tables[name]
		if t == nil || t.SQL != o.sql || t.Name != o.name {
			var err error
			if t, err = describeTable(o.name, o.sql, o.root, text); err != nil {
				return nil, err
			}
		} else if t.Root != o.root {
			moved := *t
			moved.Root = o.root
			t = &moved
		}
		if internal := now.isShadowTable(o.name); internal != t.Internal {
			other := *t
			other.Internal = internal
			t = &other
		}
		if now.tables[name] != nil || now.roots[o.root] != nil || o.root == 1 {
			return nil, fmt.Errorf("%w: two tables are named %q or begin on page %d", ErrCorrupt, o.name, o.root)
		}
		now.tables[name], now.roots[o.root] = t, t
	}
	return now, nil
}

// columnsFrom returns, for each column of an altered table, its index in the table's old definition, or -1 for
// a new column. It matches columns by name. If the table has no fewer columns than before, it assumes that the
// unmatched columns were renamed and matches them by position.
//
// A wrong guess can make an unchanged row look updated. It cannot hide a change, because the old and new values
// are still compared.
func columnsFrom(was, now *Table) []int {
	from := make([]int, len(now.Columns))
	taken := make([]bool, len(was.Columns))
	for i, c := range now.Columns {
		if from[i] = was.columnIndex(c.Name); from[i] >= 0 {
			taken[from[i]] = true
		}
	}
	if len(now.Columns) >= len(was.Columns) {
		for i := range now.Columns {
			if from[i] < 0 && i < len(was.Columns) && !taken[i] {
				from[i], taken[i] = i, true
			}
		}
	}
	return from
}

// sameLayout reports whether two definitions of a table are known to store rows in the same way. If so, the
// same bytes on disk decode to equivalent rows under both definitions.
func sameLayout(was, now *Table, from []int) bool {
	if was == now || was.SQL == now.SQL {
		return true
	}
	if was.WithoutRowid != now.WithoutRowid || was.keys != now.keys || len(now.record) < len(was.record) ||
		(was.Alias < 0) != (now.Alias < 0) || now.Alias >= 0 && from[now.Alias] != was.Alias {
		return false
	}
	for i, c := range now.record {
		if i >= len(was.record) {
			if from[c] >= 0 {
				return false
			}
			continue
		}
		a, b := was.Columns[was.record[i]], now.Columns[c]
		if from[c] != was.record[i] || (a.affinity == affReal) != (b.affinity == affReal) || !a.Default.Equal(b.Default) ||
			a.defaultUnknown != b.defaultUnknown {
			return false
		}
	}
	return true
}

// remapRow converts a row to a table's new definition, using a mapping from columnsFrom. New columns get
// their defaults.
func remapRow(row []Value, now *Table, from []int) []Value {
	out := make([]Value, len(from))
	for i, f := range from {
		if f >= 0 {
			out[i] = row[f]
		} else {
			out[i] = now.Columns[i].Default
		}
	}
	return out
}
