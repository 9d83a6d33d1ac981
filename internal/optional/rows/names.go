package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Names value determines which tables a series of commits touched. It is a lightweight alternative to
// [Tracker] that needs no old pages and decodes no table rows. It is not safe for concurrent use.
//
// A successful result includes every changed table except SQLite's internal tables. It may also include a table
// with unchanged content, if its rows moved to other pages or its index changed.
//
// It stores the parent of each page. It follows these links from each written page up to a b-tree root, and
// looks that root up in the schema.
type Names struct {
	pageSize int
	// owners holds, for each page number, the page that points to it. Entries may be stale, so each is verified
	// before use.
	owners  []uint32
	objects map[object]bool // the rows of sqlite_schema
	// roots maps the root page of each table or index b-tree to the name of the table.
	roots map[uint32]string
}

// maxNamed limits the database size, in pages, for which changed tables can be identified. That work requires
// telling overflow pages from b-tree pages. An overflow page starts with a 4-byte page number. From 2^25 on,
// the number's first byte can equal a b-tree page type.
const maxNamed = 1 << 25

var (
	// ErrUnread is returned when the table of a written page is unknown, typically because it is an overflow
	// page. Call [Names.Read] to scan the database, and then retry.
	ErrUnread = errors.New("the table that owns a page is unknown")
	// ErrLarge is returned when a database has too many pages for [Names].
	ErrLarge = fmt.Errorf("changed tables can be identified only in databases of up to %d pages", maxNamed)
)

// NewNames returns a Names that starts from the database state p. It reads the schema, the interior b-tree
// pages and one leaf of each b-tree.
func NewNames(p Pages, pageSize int) (*Names, error) {
	n := &Names{pageSize: pageSize}
	s, err := n.open(p)
	if err != nil || s.count == 0 {
		return n, err
	}
	if err := n.readSchema(s); err != nil {
		return nil, err
	}
	n.owners, err = walk(s, append(slices.Sorted(maps.Keys(n.roots)), 1), false)
	return n, err
}

func (n *Names) open(p Pages) (*dbState, error) {
	s, err := openState(p, n.pageSize)
	if err == nil && s.count >= maxNamed {
		err = ErrLarge
	}
	return s, err
}

// Read scans the whole database to learn which table each page belongs to. Call it after an [ErrUnread] error.
//
// The scan may miss pages that are written while it runs. The caller must list those pages as changed when it
// next calls [Names.Next].
func (n *Names) Read(p Pages) error {
	s, err := n.open(p)
	if err != nil || s.count == 0 {
		return err
	}
	up, err := scan(s, true)
	if err == nil {
		n.owners = up
	}
	return err
}

// object holds a row of sqlite_schema.
type object struct {
	kind, name, table, sql string
	root                   uint32
}

// virtual reports whether o is a virtual table.
func (o object) virtual() bool { return o.kind == "table" && o.root == 0 }

func (n *Names) readSchema(s *dbState) error {
	t := &Tracker{pageSize: n.pageSize, schema: &schema{}}
	rows, err := t.schemaRows(&dbState{pageSize: n.pageSize, usable: s.usable, text: s.text}, s, 0, false)
	if err != nil {
		return err
	}
	n.objects, n.roots = map[object]bool{}, map[uint32]string{}
	for _, e := range rows {
		o := objectOf(e.After)
		n.objects[o] = true
		if o.root > 1 {
			n.roots[o.root] = o.table
		}
	}
	return nil
}

// Next returns the sorted names of the tables that a series of commits touched. It takes the resulting database
// state and the numbers of the written pages.
//
// SQLite's internal tables are omitted. A change to a shadow table also counts for its virtual table.
//
// If a page cannot be traced to a table, Next returns a partial result and [ErrUnread].
func (n *Names) Next(after Pages, changed []uint32) ([]string, error) {
	s, err := n.open(after)
	if err != nil || s.count == 0 {
		return nil, err
	}
	for len(n.owners) <= int(s.count) {
		n.owners = append(n.owners, 0)
	}
	free, err := freePages(s)
	if err != nil {
		return nil, err
	}
	changed = slices.DeleteFunc(slices.Clone(changed), func(no uint32) bool {
		return no == 0 || no > s.count || no == s.lockPage() || s.pointerMap(no) || free.has(no)
	})
	for _, no := range changed {
		if err := n.recordChildren(s, no); err != nil {
			return nil, err
		}
	}
	touched := map[string]bool{}
	was := n.objects
	unknown, schema, err := n.resolveTables(s, changed, touched)
	if err == nil && schema {
		if err = n.readSchema(s); err == nil && !maps.Equal(was, n.objects) {
			addSchemaChanges(was, n.objects, touched)
			addSchemaChanges(n.objects, was, touched)
			// Some changed pages could not be traced to a table. They may belong to a table that was just
			// created, so look them up again with the new schema.
			unknown, _, err = n.resolveTables(s, unknown, touched)
		}
	}
	if err != nil {
		return nil, err
	}
	for o := range was {
		o.addVirtualTable(touched)
	}
	for o := range n.objects {
		o.addVirtualTable(touched)
	}
	maps.DeleteFunc(touched, func(name string, _ bool) bool { return strings.HasPrefix(Fold(name), "sqlite_") })
	if len(unknown) > 0 {
		// Some pages could not be traced to a table, so the caller will retry. Restore the previous copy of the
		// schema. The retry compares against that copy to find tables that were created, altered or dropped.
		n.objects = was
		err = fmt.Errorf("%w: page %d", ErrUnread, unknown[0])
	}
	return slices.Sorted(maps.Keys(touched)), err
}

// resolveTables adds the table name of each changed page to the touched set, and returns the pages whose table
// it could not determine. The schema result reports whether any of the pages belongs to sqlite_schema.
func (n *Names) resolveTables(s *dbState, changed []uint32, touched map[string]bool) (unknown []uint32, schema bool, err error) {
	known := map[uint32]uint32{}
	for _, no := range changed {
		root, err := n.root(s, no, known)
		switch {
		case err != nil:
			return nil, false, err
		case root == 1:
			schema = true
		case root == 0:
			unknown = append(unknown, no)
		default:
			touched[n.roots[root]] = true
		}
	}
	return unknown, schema, nil
}

// addSchemaChanges marks a table as touched if one of its sqlite_schema rows is in set a but not in set b. Call
// it in both directions to find all schema changes.
func addSchemaChanges(a, b map[object]bool, touched map[string]bool) {
	for o := range a {
		if !b[o] {
			touched[o.table] = true
		}
	}
}

// addVirtualTable adds o to the set of touched tables if o is a virtual table and the set contains one of its
// shadow tables. Any table whose name starts with o's name and "_" counts as a shadow table.
func (o object) addVirtualTable(touched map[string]bool) {
	if !o.virtual() || touched[o.table] {
		return
	}
	for name := range touched {
		if strings.HasPrefix(Fold(name), Fold(o.table)+"_") {
			touched[o.table] = true
			return
		}
	}
}

// recordChildren reads the given page and records it as the parent of every page that it points to.
func (n *Names) recordChildren(s *dbState, no uint32) error {
	set := func(no, owner uint32) {
		if no != 0 && no <= s.count {
			n.owners[no] = owner
		}
	}
	b, err := s.page(no)
	if err != nil {
		return err
	}
	page, ok := parseNode(no, b[:s.usable])
	if !ok {
		set(binary.BigEndian.Uint32(b), no)
		return nil
	}
	// Ignore errors from corrupt cells. A recorded parent is only a hint, and is verified before use.
	_ = s.eachChild(&page, set)
	return nil
}

// root returns the root page of the b-tree that contains the given page, or 0 if it cannot be determined.
//
// The map caches results for one database state, so that a long overflow chain is walked only once.
func (n *Names) root(s *dbState, no uint32, known map[uint32]uint32) (uint32, error) {
	var path []uint32
	root := uint32(0)
	for {
		if no == 1 || n.roots[no] != "" {
			root = no
			break
		}
		if r, ok := known[no]; ok {
			root = r
			break
		}
		// Provisionally cache this page's b-tree root as unknown (0). If the parent links form a cycle, the
		// loop then stops when it returns to this page.
		known[no] = 0
		path = append(path, no)
		owner := n.owners[no]
		if owner == 0 || owner > s.count {
			break
		}
		refers, err := s.refers(owner, no)
		if err != nil {
			return 0, err
		}
		if !refers {
			break
		}
		no = owner
	}
	for _, p := range path {
		known[p] = root
	}
	return root, nil
}

// refers reports whether the first of the given pages points to the second, as a b-tree child or an overflow
// page.
func (s *dbState) refers(from, to uint32) (refers bool, err error) {
	b, err := s.page(from)
	if err != nil {
		return false, err
	}
	page, ok := parseNode(from, b[:s.usable])
	if !ok {
		return binary.BigEndian.Uint32(b) == to, nil
	}
	err = s.eachChild(&page, func(child, _ uint32) { refers = refers || child == to })
	return refers && err == nil, nil
}
