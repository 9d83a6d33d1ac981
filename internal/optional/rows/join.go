package rows

import (
	"bytes"
	"fmt"
	"slices"
)

// cursor iterates over the rows in a list of leaf pages and individual cells, in b-tree order.
type cursor struct {
	*dbState
	kind  byte // expected page type of the leaves
	items []item
	node  node
	next  int // index of the next cell in node
	end   int
	row   cell
	ok    bool
	begun bool // at least one row has been read
}

func (c *cursor) step() error {
	for c.next >= c.end {
		if c.ok = len(c.items) > 0; !c.ok {
			return nil
		}
		it := c.items[0]
		c.items = c.items[1:]
		if c.node.no != it.page || c.node.data == nil {
			n, err := c.dbState.node(it.page)
			if err != nil {
				return err
			}
			c.node = n
		}
		if c.next, c.end = 0, c.node.cells; it.cell >= 0 {
			c.next, c.end = int(it.cell), int(it.cell)+1
		}
		if c.node.kind != c.kind && !(it.cell >= 0 && c.node.kind == indexInterior && c.kind == indexLeaf &&
			c.end <= c.node.cells) {
			return fmt.Errorf("%w: page %d is of type %d in a table's b-tree", ErrCorrupt, it.page, c.node.kind)
		}
	}
	was := c.row.rowid
	row, err := c.cell(&c.node, c.next)
	if err != nil {
		return err
	}
	if c.kind == tableLeaf && c.begun && row.rowid <= was {
		return fmt.Errorf("%w: row %d after %d on page %d", ErrCorrupt, row.rowid, was, c.node.no)
	}
	c.row, c.ok, c.begun = row, true, true
	c.next++
	return nil
}

func newCursor(s *dbState, t *Table, items []item) *cursor {
	c := &cursor{dbState: s, kind: tableLeaf, items: items}
	if t != nil && t.WithoutRowid {
		c.kind = indexLeaf
	}
	return c
}

// join compares the rows in the changed parts of a table's old and new b-tree, and emits the differences.
//
// VACUUM may renumber the rows of a table without a primary key. If join recognizes this case, it emits one
// Renumbered event instead of a change for every row.
func (c *comparison) join(olds, news []item) error {
	was := c.oldTable
	if was == nil {
		was = c.newTable
	}
	a, b := newCursor(c.before, was, olds), newCursor(c.after, c.newTable, news)
	if c.newTable.WithoutRowid {
		return c.joinByKey(a, b, was)
	}
	if c.newTable != schemaTable && len(c.newTable.Primary) == 0 && !c.pruned && len(olds) > 0 && c.allWritten(news) {
		renumbered, err := c.renumbered(olds, news, was)
		if err != nil {
			return err
		}
		if renumbered {
			if err := c.emit(Event{Op: Renumbered, Table: c.newTable}); err != nil {
				return err
			}
			for err = b.step(); err == nil && b.ok; err = b.step() {
				c.Stats.Rows++
				if _, err := c.after.record(b.row, c.setOwner); err != nil {
					return err
				}
			}
			return err
		}
	}
	if err := a.step(); err != nil {
		return err
	}
	if err := b.step(); err != nil {
		return err
	}
	for a.ok || b.ok {
		c.Stats.Rows++
		switch {
		case !b.ok || a.ok && a.row.rowid < b.row.rowid:
			if err := c.diffRow(&a.row, nil, was); err != nil {
				return err
			}
			if err := a.step(); err != nil {
				return err
			}
		case !a.ok || b.row.rowid < a.row.rowid:
			if err := c.diffRow(nil, &b.row, was); err != nil {
				return err
			}
			if err := b.step(); err != nil {
				return err
			}
		default:
			if err := c.diffRow(&a.row, &b.row, was); err != nil {
				return err
			}
			if err := a.step(); err != nil {
				return err
			}
			if err := b.step(); err != nil {
				return err
			}
		}
	}
	return nil
}

// allWritten reports whether all the given leaf pages were written between the old and the new database state,
// as after a VACUUM. It returns false for an empty list.
//
// The result helps decide whether a [Renumbered] event is emitted, so all nodes must agree on it. allWritten
// therefore uses c.written. The similar set c.marks depends on a local cache and can differ between nodes.
func (c *comparison) allWritten(leaves []item) bool {
	return len(leaves) > 0 && !slices.ContainsFunc(leaves, func(i item) bool { return !c.written.has(i.page) })
}

// setOwner queues an update to the cache of page parents: it gives an overflow page a new parent.
func (c *comparison) setOwner(no, owner uint32) {
	c.ownerUpdates = append(c.ownerUpdates, ownership{no, owner})
}

// clearOwner queues the removal of an overflow page from the cache of page parents.
func (c *comparison) clearOwner(no, _ uint32) {
	c.ownerUpdates = append(c.ownerUpdates, ownership{no, 0})
}

// unchanged reports whether the old and the new cell of a row are known to be equal. It does not read their
// overflow pages, so it can return false for equal rows.
func (c *comparison) unchanged(a, b *cell) bool {
	return c.canPrune && a.size == b.size && a.overflow == b.overflow && (a.overflow == 0 || !c.marks.has(a.overflow)) &&
		bytes.Equal(a.local, b.local)
}

// diffRow compares a row's old cell (a) with its new cell (b), and emits an event if the row changed. A nil
// cell means that the row does not exist in that version of the table.
func (c *comparison) diffRow(a, b *cell, was *Table) error {
	if a != nil && b != nil && c.unchanged(a, b) {
		if b.overflow != 0 {
			c.setOwner(b.overflow, b.holder)
		}
		return nil
	}
	var e Event
	var before, after []byte
	var err error
	e.Table = c.newTable
	if a != nil {
		if before, err = c.before.record(*a, c.clearOwner); err != nil {
			return err
		}
		e.Op, e.Rowid = Delete, a.rowid
	}
	if b != nil {
		if after, err = c.after.record(*b, c.setOwner); err != nil {
			return err
		}
		e.Op, e.Rowid = Create, b.rowid
	}
	if a != nil && b != nil {
		if c.sameRecords && bytes.Equal(before, after) {
			return nil
		}
		e.Op = Update
	}
	if a != nil {
		if e.Before, err = was.row(c.before.text, a.rowid, before); err != nil {
			return err
		}
		if c.from != nil {
			e.Before = remapRow(e.Before, c.newTable, c.from)
		}
	}
	if b != nil {
		if e.After, err = c.newTable.row(c.after.text, b.rowid, after); err != nil {
			return err
		}
	}
	if e.Op == Update && equalRows(e.Before, e.After) {
		return nil
	}
	return c.emit(e)
}

// joinByKey compares the old and new rows of a WITHOUT ROWID table and emits the changes, deletions first.
// It reads the rows twice: first to pair old and new rows by key, and then to compare each pair.
func (c *comparison) joinByKey(a, b *cursor, was *Table) error {
	m := newMatcher(c.TempDir)
	defer m.close()
	if err := c.addKeys(m, a, was, false); err != nil {
		return err
	}
	if err := c.addKeys(m, b, c.newTable, true); err != nil {
		return err
	}
	return m.pairs(newOrder, func(oldRef, newRef uint64) error {
		old, err := a.cellAt(oldRef)
		if err != nil {
			return err
		}
		now, err := b.cellAt(newRef)
		if err != nil {
			return err
		}
		return c.diffRow(old, now, was)
	})
}

// addKeys reads the remaining rows from the cursor and adds their primary keys to m, which pairs old and new
// rows by key.
func (c *comparison) addKeys(m *matcher, rows *cursor, table *Table, isNew bool) error {
	for {
		if err := rows.step(); err != nil || !rows.ok {
			return err
		}
		record, err := rows.record(rows.row, func(uint32, uint32) {})
		if err != nil {
			return err
		}
		values, err := table.row(rows.text, 0, record)
		if err != nil {
			return err
		}
		if isNew {
			c.Stats.Rows++
		} else if c.from != nil {
			values = remapRow(values, c.newTable, c.from)
		}
		if err := m.add(c.newTable.rowKey(values), isNew, rows.ref()); err != nil {
			return err
		}
	}
}

// ref returns a nonzero reference to the current row: its page number and cell index.
func (c *cursor) ref() uint64 { return uint64(c.node.no)<<32 | uint64(c.next-1) }

// cellAt returns the cell at a location saved earlier with [cursor.ref], or nil for 0. It moves the cursor, so
// iteration cannot continue afterwards.
func (c *cursor) cellAt(ref uint64) (_ *cell, err error) {
	if ref == 0 {
		return nil, nil
	}
	if no := uint32(ref >> 32); c.node.no != no {
		if c.node, err = c.dbState.node(no); err != nil {
			return nil, err
		}
	}
	c.row, err = c.cell(&c.node, int(uint32(ref)))
	return &c.row, err
}

// renumbered reports whether the new rows differ from the old rows only in that they now have the rowids 1, 2,
// 3 and so on.
func (c *comparison) renumbered(olds, news []item, was *Table) (bool, error) {
	a, b := newCursor(c.before, was, olds), newCursor(c.after, c.newTable, news)
	differs := false
	for i := int64(1); ; i++ {
		if err := a.step(); err != nil {
			return false, err
		}
		if err := b.step(); err != nil {
			return false, err
		}
		if !a.ok || !b.ok {
			return differs && a.ok == b.ok, nil
		}
		if b.row.rowid != i || a.row.size != b.row.size || !c.sameRecords {
			return false, nil
		}
		differs = differs || a.row.rowid != i
		before, err := c.before.record(a.row, func(uint32, uint32) {})
		if err != nil {
			return false, err
		}
		after, err := c.after.record(b.row, func(uint32, uint32) {})
		if err != nil {
			return false, err
		}
		if !bytes.Equal(before, after) {
			return false, nil
		}
	}
}
