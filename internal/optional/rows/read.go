package rows

import (
	"fmt"
	"maps"
	"slices"
)

// Tables returns the current tables, sorted by lower-case name. It omits virtual tables and SQLite's own
// sqlite_* tables.
func (t *Tracker) Tables() []*Table {
	all := make([]*Table, 0, len(t.schema.tables))
	for _, name := range slices.Sorted(maps.Keys(t.schema.tables)) {
		all = append(all, t.schema.tables[name])
	}
	return all
}

// Read passes the rows of table to the callback, until the callback returns false or an error.
//
// A rowid table is read in rowid order. To resume a read, pass the last rowid seen; Read then returns only rows
// with a greater rowid. That rowid is ignored for a WITHOUT ROWID table, which needs [Tracker.ReadByKey] to
// resume.
func (t *Tracker) Read(p Pages, table *Table, after *int64,
	each func(rowid int64, row []Value) (more bool, err error)) error {
	s, err := openState(p, t.pageSize)
	if err != nil || s.count == 0 {
		return err
	}
	r := tableScan{dbState: s, table: table, after: after, each: each}
	_, err = r.tree(table.Root, 0)
	return err
}

type tableScan struct {
	*dbState
	table *Table
	after *int64
	each  func(int64, []Value) (bool, error)
}

// tree visits, in key order, the rows in the subtree whose root has the given page number.
func (r *tableScan) tree(no uint32, depth int) (more bool, err error) {
	if depth > maxHeight {
		return false, fmt.Errorf("%w: a b-tree is too deep or has a cycle", ErrCorrupt)
	}
	n, err := r.node(no)
	if err != nil {
		return false, err
	}
	if (n.kind == tableLeaf || n.kind == tableInterior) == r.table.WithoutRowid {
		return false, fmt.Errorf("%w: page %d is of type %d in the b-tree of table %q", ErrCorrupt, no, n.kind, r.table.Name)
	}
	more = true
	for i := 0; more && err == nil && i < n.cells; i++ {
		if !n.leaf() && !r.canSkip(&n, i) {
			if more, err = r.child(&n, i, depth); err != nil || !more {
				break
			}
		}
		if n.kind != tableInterior {
			more, err = r.visitCell(&n, i)
		}
	}
	if more && err == nil && !n.leaf() {
		more, err = r.child(&n, n.cells, depth)
	}
	return more, err
}

func (r *tableScan) child(n *node, i, depth int) (bool, error) {
	child, err := n.child(i)
	if err != nil {
		return false, err
	}
	return r.tree(child, depth+1)
}

// canSkip reports whether the scan can skip the child page of cell i in the interior page n. It can if all
// rowids in that subtree are at most *r.after, the last rowid that was already read.
func (r *tableScan) canSkip(n *node, i int) bool {
	if r.after == nil || n.kind != tableInterior {
		return false
	}
	b, err := n.cellBytes(i)
	if err != nil {
		// The cell is corrupt. Let the caller read it and report the error.
		return false
	}
	last, used := varint(b[4:])
	return used > 0 && int64(last) <= *r.after
}

func (r *tableScan) visitCell(n *node, i int) (bool, error) {
	c, err := r.cell(n, i)
	if err != nil {
		return false, err
	}
	if r.after != nil && n.kind == tableLeaf && c.rowid <= *r.after {
		return true, nil
	}
	record, err := r.record(c, func(uint32, uint32) {})
	if err != nil {
		return false, err
	}
	row, err := r.table.row(r.text, c.rowid, record)
	if err != nil {
		return false, err
	}
	return r.each(c.rowid, row)
}
