package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
)

var (
	// ErrCorrupt is returned when the pages do not form a valid database.
	ErrCorrupt = errors.New("the database is damaged")
	// ErrReplaced is returned when the database was replaced by one that is empty or has another page size. The
	// caller must read it again from the start.
	ErrReplaced = errors.New("the database was recreated")
	// ErrDefault is returned when decoding an old row requires a column default that only SQLite can evaluate,
	// such as a CAST. It does not occur in Linux builds with cgo, which include SQLite.
	ErrDefault = errors.New("cannot evaluate the default value of an added column")
)

// Pages provides the pages of a database at one point in time.
type Pages interface {
	PageCount() uint32
	// Page returns the page with the given number, from 1 to PageCount. The data must not change until the call
	// that is reading the database, such as [Tracker.Next], returns.
	Page(no uint32) ([]byte, error)
}

const (
	indexInterior = 2
	tableInterior = 5
	indexLeaf     = 10
	tableLeaf     = 13

	maxHeight = 20 // SQLite's limit on b-tree depth
)

// dbState is one state of a database: its pages and its parsed file header.
type dbState struct {
	pages    Pages
	count    uint32
	pageSize int // page size in bytes
	usable   int // page size minus the reserved bytes
	text     encoding
	cookie   uint32
	free     uint32 // first freelist trunk page
	vacuum   bool   // auto_vacuum is on
	// budget is the number of overflow pages that may still be read. It limits the work on a corrupt database,
	// in which a chain of overflow pages can form a loop or belong to many rows.
	budget int64

	ascendingOnly bool // the schema format predates descending indexes, so SQLite ignores DESC
}

func openState(p Pages, size int) (*dbState, error) {
	s := &dbState{pages: p, count: p.PageCount(), pageSize: size, text: utf8Text}
	if s.count == 0 {
		s.usable = size
		return s, nil
	}
	head, err := p.Page(1)
	if err != nil {
		return nil, err
	}
	if len(head) != size {
		return nil, fmt.Errorf("%w: page 1 has %d bytes", ErrCorrupt, len(head))
	}
	s.usable = size - int(head[20])
	if reported := int(binary.BigEndian.Uint16(head[16:])); reported != size && !(reported == 1 && size == 65536) {
		return nil, fmt.Errorf("%w: pages of %d bytes, but the header specifies %d", ErrReplaced, size, reported)
	}
	if s.usable < 480 {
		return nil, fmt.Errorf("%w: %d usable bytes in a page", ErrCorrupt, s.usable)
	}
	if e := encoding(binary.BigEndian.Uint32(head[56:])); e >= utf8Text && e <= utf16Big {
		s.text = e
	}
	s.cookie, s.free = binary.BigEndian.Uint32(head[40:]), binary.BigEndian.Uint32(head[32:])
	s.vacuum = binary.BigEndian.Uint32(head[52:]) != 0
	s.ascendingOnly = binary.BigEndian.Uint32(head[44:]) < 4
	s.resetBudget()
	return s, nil
}

// resetBudget resets the limit on overflow page reads to a value that suffices for a few passes over the
// database.
func (s *dbState) resetBudget() { s.budget = 4*int64(s.count) + 1000 }

func (s *dbState) page(no uint32) ([]byte, error) {
	if no == 0 || no > s.count {
		return nil, fmt.Errorf("%w: page %d of %d", ErrCorrupt, no, s.count)
	}
	b, err := s.pages.Page(no)
	if err == nil && len(b) != s.pageSize {
		err = fmt.Errorf("%w: page %d has %d bytes", ErrCorrupt, no, len(b))
	}
	return b, err
}

// node is a parsed b-tree page.
type node struct {
	no           uint32
	data         []byte
	kind         byte
	cells        int // number of cells
	cellPointers int // offset of the cell pointer array
	right        uint32
}

func (n *node) leaf() bool { return n.kind == tableLeaf || n.kind == indexLeaf }

func (s *dbState) node(no uint32) (n node, err error) {
	b, err := s.page(no)
	if err != nil {
		return n, err
	}
	n, ok := parseNode(no, b[:s.usable])
	if !ok {
		return n, fmt.Errorf("%w: page %d is not part of a b-tree", ErrCorrupt, no)
	}
	return n, nil
}

func parseNode(no uint32, b []byte) (n node, ok bool) {
	at := 0
	if no == 1 {
		at = 100
	}
	n = node{no: no, data: b, kind: b[at], cells: int(binary.BigEndian.Uint16(b[at+3:])), cellPointers: at + 8}
	switch n.kind {
	case tableLeaf, indexLeaf:
	case tableInterior, indexInterior:
		n.cellPointers += 4
		n.right = binary.BigEndian.Uint32(b[at+8:])
	default:
		return n, false
	}
	return n, n.cellPointers+2*n.cells <= len(b)
}

// cellBytes returns the bytes from the start of cell i to the end of the page.
func (n *node) cellBytes(i int) ([]byte, error) {
	off := int(binary.BigEndian.Uint16(n.data[n.cellPointers+2*i:]))
	if off < n.cellPointers+2*n.cells || off+4 > len(n.data) {
		return nil, fmt.Errorf("%w: cell %d of page %d is at %d", ErrCorrupt, i, n.no, off)
	}
	return n.data[off:], nil
}

// child returns the left child of cell i, or the rightmost child if i == n.cells.
func (n *node) child(i int) (uint32, error) {
	if i == n.cells {
		return n.right, nil
	}
	b, err := n.cellBytes(i)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint32(b), nil
}

// cell is a parsed b-tree cell, which stores one row or index entry.
type cell struct {
	holder   uint32 // page that contains the cell
	rowid    int64
	size     int    // total record size in bytes
	local    []byte // part of the record stored in the b-tree page
	overflow uint32 // first overflow page, or 0
}

// cell parses cell i of n. n must not be a table interior page, whose cells have no records.
func (s *dbState) cell(n *node, i int) (c cell, err error) {
	b, err := n.cellBytes(i)
	if err != nil {
		return c, err
	}
	if n.kind == indexInterior {
		b = b[4:]
	}
	size, used := varint(b)
	b = b[used:]
	bad := used == 0 || size > 1<<31-1
	if n.kind == tableLeaf {
		rowid, used := varint(b)
		b = b[used:]
		bad = bad || used == 0
		c.rowid = int64(rowid)
	}
	c.holder, c.size = n.no, int(size)
	here := s.local(c.size, n.kind == tableLeaf)
	if bad || here > len(b) || here < c.size && here+4 > len(b) {
		return c, fmt.Errorf("%w: cell %d of page %d", ErrCorrupt, i, n.no)
	}
	if c.local = b[:here:here]; here < c.size {
		if c.overflow = binary.BigEndian.Uint32(b[here:]); c.overflow == 0 {
			return c, fmt.Errorf("%w: cell %d of page %d ends early", ErrCorrupt, i, n.no)
		}
	}
	return c, nil
}

// local returns how many bytes of a record of the given size are stored in the b-tree page. The formula is
// from SQLite's file format specification.
func (s *dbState) local(size int, table bool) int {
	most := (s.usable-12)*64/255 - 23
	if table {
		most = s.usable - 35
	}
	if size <= most {
		return size
	}
	least := (s.usable-12)*32/255 - 23
	if k := least + (size-least)%(s.usable-4); k <= most {
		return k
	}
	return least
}

// record returns the complete record of c, following its overflow chain. For every overflow page, it calls
// the callback with that page's number and the number of the page that points to it.
func (s *dbState) record(c cell, each func(no, owner uint32)) ([]byte, error) {
	if c.overflow == 0 {
		return c.local, nil
	}
	if int64(c.size) > int64(s.count)*int64(s.usable) {
		return nil, fmt.Errorf("%w: a row of page %d has %d bytes, more than the database", ErrCorrupt, c.holder, c.size)
	}
	out := append(make([]byte, 0, c.size), c.local...)
	for no, owner := c.overflow, c.holder; len(out) < c.size; {
		if s.budget--; s.budget < 0 {
			return nil, fmt.Errorf("%w: overflow pages have several owners", ErrCorrupt)
		}
		b, err := s.page(no)
		if err != nil {
			return nil, err
		}
		each(no, owner)
		out = append(out, b[4:min(s.usable, 4+c.size-len(out))]...)
		no, owner = binary.BigEndian.Uint32(b), no
	}
	return out, nil
}
