package rows

import "encoding/binary"

// pageSet is a bitmap of page numbers.
type pageSet []uint64

func (b pageSet) has(no uint32) bool { return int(no>>6) < len(b) && b[no>>6]&(1<<(no&63)) != 0 }
func (b pageSet) set(no uint32)      { b[no>>6] |= 1 << (no & 63) }
func (b pageSet) clear(no uint32)    { b[no>>6] &^= 1 << (no & 63) }

func (b pageSet) grown(count uint32) pageSet {
	for len(b) <= int(count>>6) {
		b = append(b, 0)
	}
	return b
}

// scan reads the pages sequentially and returns, for each page number, the page that points to it. It skips
// free pages, pointer map pages and the lock-byte page. A page that does not parse as a b-tree page is
// treated as an overflow page. If lenient is set, corrupt cells do not cause an error.
func scan(s *dbState, lenient bool) ([]uint32, error) {
	up := make([]uint32, s.count+1)
	free, err := freePages(s)
	if err != nil {
		return nil, err
	}
	set := func(no, owner uint32) {
		if no != 0 && no <= s.count {
			up[no] = owner
		}
	}
	for no := uint32(1); no <= s.count; no++ {
		if free.has(no) || no == s.lockPage() || s.pointerMap(no) {
			continue
		}
		b, err := s.page(no)
		if err != nil {
			return nil, err
		}
		n, ok := parseNode(no, b[:s.usable])
		if !ok {
			set(binary.BigEndian.Uint32(b), no)
			continue
		}
		if err := s.eachChild(&n, set); err != nil && !lenient {
			return nil, err
		}
	}
	return up, nil
}

// lockPage returns the number of the lock-byte page, which SQLite never uses for data.
func (s *dbState) lockPage() uint32 { return uint32(1<<30/s.pageSize) + 1 }

// pointerMap reports whether the given page is one of auto-vacuum's pointer map pages.
func (s *dbState) pointerMap(no uint32) bool {
	if !s.vacuum || no < 2 {
		return false
	}
	each := uint32(s.usable/5 + 1)
	at := (no-2)/each*each + 2
	if at == s.lockPage() {
		at++
	}
	return at == no
}

// eachChild reports every page that the b-tree page n points to: its child pages and the first overflow page of
// each cell. For each one, it calls set(page number, n.no).
func (s *dbState) eachChild(n *node, set func(no, owner uint32)) error {
	if !n.leaf() {
		set(n.right, n.no)
		for i := range n.cells {
			child, err := n.child(i)
			if err != nil {
				return err
			}
			set(child, n.no)
		}
		if n.kind == tableInterior {
			return nil
		}
	}
	for i := range n.cells {
		c, err := s.cell(n, i)
		if err != nil {
			return err
		}
		if c.overflow != 0 {
			set(c.overflow, n.no)
		}
	}
	return nil
}

// freePages returns the set of freelist pages, both trunks and leaves.
func freePages(s *dbState) (pageSet, error) {
	free := pageSet(nil).grown(s.count)
	for trunk := s.free; trunk != 0 && !free.has(trunk); {
		b, err := s.page(trunk)
		if err != nil {
			return nil, err
		}
		free.set(trunk)
		n := min(binary.BigEndian.Uint32(b[4:]), uint32(s.usable/4-2))
		for i := range n {
			if no := binary.BigEndian.Uint32(b[8+4*i:]); no <= s.count {
				free.set(no)
			}
		}
		trunk = binary.BigEndian.Uint32(b)
	}
	return free, nil
}

// The walk function traverses the b-trees with the given roots and returns the parent of each page, or 0 where
// it is unknown.
//
// If the last argument is false, it skips the leaf pages, about 99% of the database. Most overflow chains start
// in a leaf, so their pages then have no known parent.
func walk(s *dbState, roots []uint32, leaves bool) ([]uint32, error) {
	up := make([]uint32, s.count+1)
	seen := pageSet(nil).grown(s.count)
	for _, root := range roots {
		height, err := s.height(root)
		if err != nil {
			return nil, err
		}
		level := []uint32{root}
		for ; height >= 0 && (height > 0 || leaves); height-- {
			var next []uint32
			for _, no := range level {
				n, err := s.node(no)
				if err != nil {
					return nil, err
				}
				err = s.eachChild(&n, func(child, owner uint32) {
					if child == 0 || child > s.count || seen.has(child) {
						return
					}
					seen.set(child)
					up[child] = owner
				})
				if err != nil {
					return nil, err
				}
				if leaves {
					if err := s.recordOverflowChains(&n, up); err != nil {
						return nil, err
					}
				}
				for i := 0; height > 0 && i <= n.cells; i++ {
					child, err := n.child(i)
					if err != nil {
						return nil, err
					}
					next = append(next, child)
				}
			}
			level = next
		}
	}
	return up, nil
}

// recordOverflowChains follows the overflow chain of each cell of n. For each page of a chain except the
// first, it sets up[page] to the preceding page.
func (s *dbState) recordOverflowChains(n *node, up []uint32) error {
	for i := 0; n.kind != tableInterior && i < n.cells; i++ {
		c, err := s.cell(n, i)
		if err != nil {
			return err
		}
		left := c.size - len(c.local) - (s.usable - 4)
		for no := c.overflow; left > 0 && no != 0; left -= s.usable - 4 {
			if s.budget--; s.budget < 0 {
				return ErrCorrupt
			}
			b, err := s.page(no)
			if err != nil {
				return err
			}
			next := binary.BigEndian.Uint32(b)
			if next == 0 || next > s.count {
				return ErrCorrupt
			}
			up[next], no = no, next
		}
	}
	return nil
}

// height returns the number of interior levels in the b-tree at root.
func (s *dbState) height(root uint32) (int, error) {
	for h := 0; h < maxHeight; h++ {
		n, err := s.node(root)
		if err != nil {
			return 0, err
		}
		if n.leaf() {
			return h, nil
		}
		if root, err = n.child(0); err != nil {
			return 0, err
		}
	}
	return 0, ErrCorrupt
}
