package rows

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
)

// ReadByKey reads the rows of a WITHOUT ROWID table in key order, starting after the given cursor. It stops
// when the callback returns false or an error.
//
// Each row comes with a cursor from which a later call can resume, even if the database has changed. Resuming
// never skips a row, but repeats rows if the cursor's exact place cannot be found.
func (t *Tracker) ReadByKey(p Pages, table *Table, after Cursor,
	each func(at Cursor, row []Value) (more bool, err error)) error {
	if !table.WithoutRowid {
		return fmt.Errorf("read table %q by key: it has rowids; use Read", table.Name)
	}
	s, err := openState(p, t.pageSize)
	if err != nil || s.count == 0 {
		return err
	}
	r := keyScan{dbState: s, table: table, checksum: s.orderChecksum(table)}
	start, err := r.resume(after)
	if err != nil {
		return err
	}
	return r.walk(start, func(record []byte) (bool, error) {
		at, err := r.cursor(record)
		if err != nil {
			return false, err
		}
		row, err := table.row(s.text, 0, record)
		if err != nil {
			return false, err
		}
		return each(at, row)
	})
}

// keyScan traverses the b-tree of a WITHOUT ROWID table, which has rows in interior pages too.
//
// It locates a row by a path: the child index at each level from the root, and then the row's cell index. A
// traversal can also start from a partial path, which names a subtree. It then begins at the first row of that
// subtree.
type keyScan struct {
	*dbState
	table *Table
	// checksum identifies the table's sort order. It is embedded in each [Cursor], so that a scan starts over
	// if the order has changed.
	checksum []byte
	// path locates the current row in the b-tree: the child index at each level from the root, then the cell
	// index.
	path    []int
	parents []node // the b-tree pages from the root down to the current row's page
	// This slice caches the results of [keyScan.precedingSeparator], one per b-tree level. Zero means not
	// computed yet.
	earlier []keyHash
	pages   int64 // pages that the traversal may still visit; guards against cycles
}

// The resume method finds the b-tree position at which a table scan continues. The [Cursor] identifies the last
// row read, by its key or by a hash of the key.
//
// A key gives a position even if its row was deleted, but a hash does not. A Cursor with a hash may therefore
// name a preceding row as a fallback.
//
// If no position is found, the result is nil and the scan starts at the first row.
func (r *keyScan) resume(after Cursor) ([]int, error) {
	b, ok := bytes.CutPrefix([]byte(after), r.checksum)
	if !ok || len(b) == 0 {
		return nil, nil
	}
	if b[0] == keyCursor {
		if key, ok := parseValues(b[1:], r.table.keys); ok {
			return r.seek(key)
		}
		return nil, nil
	}
	hashes, hint, ok := parseHashCursor(b[1:])
	if !ok || b[0] != hashCursor {
		return nil, nil
	}
	for _, hash := range hashes {
		if start, err := r.search(hash, hint); start != nil || err != nil {
			return start, err
		}
	}
	return nil, nil
}

// seek returns where in the b-tree the rows with keys greater than the given key start. The result lists the
// child index at each level from the root, and then a cell index in the leaf.
func (r *keyScan) seek(key []Value) (path []int, err error) {
	for no := r.table.Root; ; {
		n, err := r.indexNode(no, len(path))
		if err != nil {
			return nil, err
		}
		i := sort.Search(n.cells, func(i int) bool {
			var have []Value
			if err == nil {
				have, err = r.keyAt(&n, i)
			}
			return err != nil || r.compareKeys(r.table, have, key) > 0
		})
		if path = append(path, i); err != nil || n.leaf() {
			return path, err
		}
		if no, err = n.child(i); err != nil {
			return nil, err
		}
	}
}

// search returns the b-tree position just after the row whose key has the given hash, or nil if there is no
// such row.
//
// Rows rarely move far, so it starts at hint, the row's last known position, and widens the search from there.
func (r *keyScan) search(hash keyHash, hint []int) (found []int, err error) {
	for depth := len(hint) - 1; depth >= 0 && hash != (keyHash{}) && found == nil && err == nil; depth-- {
		err = r.walk(hint[:depth], func(record []byte) (bool, error) {
			key, err := r.key(record)
			if err == nil && hashKey(key) == hash {
				found = slices.Clone(r.path)
				found[len(found)-1]++
			}
			return found == nil && len(r.path) > depth && slices.Equal(r.path[:depth], hint[:depth]), err
		})
	}
	return found, err
}

// walk calls visit with the record of each row in key order, until visit returns false. The start argument is
// the b-tree position to begin at, with one index per level. If it is nil, walk begins at the first row.
func (r *keyScan) walk(start []int, visit func(record []byte) (bool, error)) error {
	r.path, r.parents, r.earlier = r.path[:0], r.parents[:0], r.earlier[:0]
	r.pages = int64(r.count)
	r.resetBudget()
	_, err := r.subtree(r.table.Root, start, visit)
	return err
}

func (r *keyScan) subtree(no uint32, start []int, visit func([]byte) (bool, error)) (more bool, err error) {
	depth := len(r.path)
	if r.pages--; r.pages < 0 {
		return false, fmt.Errorf("%w: a b-tree has more pages than the database", ErrCorrupt)
	}
	n, err := r.indexNode(no, depth)
	if err != nil {
		return false, err
	}
	first := 0
	if len(start) > 0 {
		first, start = start[0], start[1:]
	}
	r.path, r.parents, r.earlier = append(r.path, first), append(r.parents, n), append(r.earlier, keyHash{})
	for i := first; i <= n.cells; i, start = i+1, nil {
		r.path[depth], r.earlier[depth] = i, keyHash{}
		if !n.leaf() {
			child, err := n.child(i)
			if err != nil {
				return false, err
			}
			if more, err := r.subtree(child, start, visit); !more || err != nil {
				return false, err
			}
		}
		if i < n.cells {
			record, err := r.recordAt(&n, i)
			if err != nil {
				return false, err
			}
			if more, err := visit(record); !more || err != nil {
				return false, err
			}
		}
	}
	r.path, r.parents, r.earlier = r.path[:depth], r.parents[:depth], r.earlier[:depth]
	return true, nil
}

// cursor returns the cursor of the current row, which has the given record.
func (r *keyScan) cursor(record []byte) (Cursor, error) {
	key, err := r.key(record)
	if err != nil {
		return "", err
	}
	if b, ok := r.table.appendKeyCursor(slices.Clip(r.checksum), key); ok {
		return Cursor(b), nil
	}
	earlier, err := r.precedingSeparator()
	return Cursor(appendHashCursor(slices.Clip(r.checksum), hashKey(key), earlier, r.path)), err
}

// precedingSeparator picks a fallback row. If the current row is deleted, a scan can resume after the fallback
// instead.
//
// In a WITHOUT ROWID table, interior b-tree pages hold rows too. The fallback is the nearest such row before
// the current one. The result is the hash of its key, or zero if there is none.
func (r *keyScan) precedingSeparator() (keyHash, error) {
	for depth, i := range slices.Backward(r.path) {
		if i == 0 || r.parents[depth].leaf() {
			continue
		}
		if r.earlier[depth] == (keyHash{}) {
			key, err := r.keyAt(&r.parents[depth], i-1)
			if err != nil {
				return keyHash{}, err
			}
			r.earlier[depth] = hashKey(key)
		}
		return r.earlier[depth], nil
	}
	return keyHash{}, nil
}

// indexNode reads a page of a WITHOUT ROWID table's b-tree. It returns ErrCorrupt if the page has the wrong
// type or the given depth exceeds maxHeight.
func (r *keyScan) indexNode(no uint32, depth int) (node, error) {
	n, err := r.node(no)
	if err == nil && (depth > maxHeight || n.kind != indexLeaf && n.kind != indexInterior) {
		err = fmt.Errorf("%w: page %d does not belong in the b-tree of table %q", ErrCorrupt, no, r.table.Name)
	}
	return n, err
}

func (r *keyScan) recordAt(n *node, i int) ([]byte, error) {
	c, err := r.cell(n, i)
	if err != nil {
		return nil, err
	}
	return r.record(c, func(uint32, uint32) {})
}

func (r *keyScan) keyAt(n *node, i int) ([]Value, error) {
	record, err := r.recordAt(n, i)
	if err != nil {
		return nil, err
	}
	return r.key(record)
}

// key returns the key fields of a record. Text stays in the database's encoding, in which SQLite sorts it.
func (r *keyScan) key(record []byte) ([]Value, error) {
	key := make([]Value, r.table.keys)
	return key, utf8Text.fields(record, func(i int, v Value) error {
		if i < len(key) {
			key[i] = v
		}
		return nil
	})
}
