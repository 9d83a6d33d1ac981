package rows

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// Op is the kind of change to a row or table.
type Op string

// The operations. Each call to [Tracker.Next] reports dropped, altered and created tables before any row
// event.
const (
	Create Op = "c"
	Update Op = "u"
	Delete Op = "d"

	TableCreated Op = "table created"
	TableDropped Op = "table dropped" // no Delete events are emitted for the table's rows
	TableAltered Op = "table altered" // Event.From gives the old index of each current column
	// Renumbered means that the rows of a table without a primary key now have the rowids 1, 2, 3 and so on, in
	// the same order. VACUUM causes this.
	Renumbered Op = "renumbered"
)

// Event describes one change between two states of a database.
type Event struct {
	Op    Op
	Table *Table // current definition, or the last one if the table was dropped
	Was   *Table // previous definition, for TableAltered
	// From is set for a TableAltered event. It gives the index that each column had before the table was
	// altered, or -1 for a new column.
	From          []int
	Rowid         int64 // unused for WITHOUT ROWID tables and for events about a whole table
	Before, After []Value
}

// Tracker computes the row changes between successive states of a database. It is not safe for concurrent
// use.
type Tracker struct {
	pageSize int
	// owners maps each page number to its parent page, or to 0 if that is unknown. Entries for pages that no
	// longer belong to a table may be stale.
	owners []uint32
	schema *schema
	// partial is true until the parents of all overflow pages are known. Finding them takes a full scan of the
	// database, which is postponed until needed.
	partial bool

	// These two page sets are filled only during a call to Next. t.written holds the changed pages. t.marks
	// holds the changed pages and their b-tree ancestors.
	marks, written pageSet
	marked         []uint32
	ownerUpdates   []ownership
	emit           func(Event) error
	Stats          Stats

	// TempDir is the directory for temporary files, which large changes to WITHOUT ROWID tables need. If it is
	// empty, the system's temporary directory is used.
	TempDir string
}

// Stats counts the work of the last call to [Tracker.Next]: interior pages expanded, rows compared and
// events emitted.
type Stats struct{ Pages, Rows, Events int }

type ownership struct{ no, owner uint32 }

// New returns a Tracker that starts from the database state p.
func New(p Pages, pageSize int) (*Tracker, error) {
	s, err := openState(p, pageSize)
	if err != nil {
		return nil, err
	}
	t := &Tracker{pageSize: pageSize, schema: &schema{}}
	if s.count == 0 {
		return t, nil
	}
	empty := &dbState{pages: nil, pageSize: pageSize, usable: s.usable}
	all, err := t.schemaRows(empty, s, 0, false)
	if err != nil {
		return nil, err
	}
	if t.schema, err = t.schema.with(all, s.text); err != nil {
		return nil, err
	}
	t.ownerUpdates = nil
	if t.partial = s.count < 1<<25; t.partial {
		t.owners, err = walk(s, t.roots(), false)
	} else {
		t.owners, err = walk(s, t.roots(), true)
	}
	return t, err
}

func (t *Tracker) roots() []uint32 {
	return append(slices.Sorted(maps.Keys(t.schema.roots)), 1)
}

// completeOwners makes sure that changed overflow pages can be traced to their tables. If such a page has no
// known parent, completeOwners finds the parent of every page with an expensive sequential scan of the old
// database.
//
// That scan is unreliable with 2^25 pages or more, because the page number at the start of an overflow page can
// look like a b-tree page type. For such databases, [New] finds all parents in advance by descending the
// b-trees.
func (t *Tracker) completeOwners(old *dbState, changed []uint32) error {
	var free pageSet
	for _, no := range changed {
		if no < 2 || no > old.count || int(no) >= len(t.owners) || t.owners[no] != 0 || old.pointerMap(no) || no == old.lockPage() {
			continue
		}
		b, err := old.page(no)
		if err != nil {
			return err
		}
		if _, ok := parseNode(no, b[:old.usable]); ok {
			// Only an overflow page needs the full scan below to find its parent. This is a b-tree page. Since
			// it has no recorded parent, it is a root or is not part of an application's table.
			continue
		}
		if free == nil {
			if free, err = freePages(old); err != nil {
				return err
			}
		}
		if free.has(no) {
			continue
		}
		t.owners, err = scan(old, false)
		t.partial = false
		return err
	}
	return nil
}

// schemaRows returns the row changes in sqlite_schema between two database states. The root argument is that
// table's root page in the old state: 1, or 0 if the old database is empty.
//
// The caller sets the boolean argument if both states have the same usable page size and text encoding.
// Unchanged pages can then be skipped.
func (t *Tracker) schemaRows(before, after *dbState, root uint32, same bool) (all []Event, err error) {
	emit := t.emit
	defer func() { t.emit = emit }()
	t.emit = func(e Event) error {
		for i := range e.After {
			e.After[i].Bytes = bytes.Clone(e.After[i].Bytes)
		}
		all = append(all, e)
		return nil
	}
	c := comparison{Tracker: t, before: before, after: after, oldTable: schemaTable, newTable: schemaTable, canPrune: same,
		sameRecords: before.text == after.text}
	err = c.diffTrees(root, 1)
	return all, err
}

// Next calls emit for each change between two states of the database. The changed argument lists the pages
// written in between, in any order; extra pages are harmless. An event is valid only during the call to emit.
// After an error, discard the Tracker and create a new one.
func (t *Tracker) Next(before, after Pages, changed []uint32, emit func(Event) error) error {
	old, err := openState(before, t.pageSize)
	if err != nil {
		return err
	}
	now, err := openState(after, t.pageSize)
	if err != nil {
		return err
	}
	if now.count == 0 {
		return fmt.Errorf("%w: it is empty", ErrReplaced)
	}
	t.emit, t.Stats = func(e Event) error { t.Stats.Events++; return emit(e) }, Stats{}
	if t.partial {
		if err := t.completeOwners(old, changed); err != nil {
			return err
		}
	}
	t.mark(changed, max(old.count, now.count))
	defer t.unmark()
	same := old.count > 0 && old.usable == now.usable && old.text == now.text
	if err := t.step(old, now, same); err != nil {
		return err
	}
	t.applyOwnerUpdates(now.count)
	return nil
}

// mark records which pages a comparison of two database states must visit: the changed pages and their b-tree
// ancestors. It also keeps a separate set of just the changed pages.
func (t *Tracker) mark(changed []uint32, count uint32) {
	// A recorded parent can be beyond the end of a database that has been truncated.
	size := max(count, uint32(len(t.owners)))
	t.marks, t.written = t.marks.grown(size), t.written.grown(size)
	for _, no := range changed {
		if no == 0 || no > count {
			continue
		}
		t.written.set(no)
		for no != 0 && !t.marks.has(no) {
			t.marks.set(no)
			t.marked = append(t.marked, no)
			if int(no) >= len(t.owners) {
				break
			}
			no = t.owners[no]
		}
	}
}

func (t *Tracker) unmark() {
	for _, no := range t.marked {
		t.marks.clear(no)
		t.written.clear(no)
	}
	t.marked, t.ownerUpdates = t.marked[:0], t.ownerUpdates[:0]
}

// applyOwnerUpdates applies the queued updates to t.owners, which records each page's parent. Removals go
// first, so that a page that moved ends up with its new parent.
func (t *Tracker) applyOwnerUpdates(count uint32) {
	for len(t.owners) <= int(count) {
		t.owners = append(t.owners, 0)
	}
	t.owners = t.owners[:count+1]
	for _, s := range t.ownerUpdates {
		if s.owner == 0 && s.no <= count {
			t.owners[s.no] = 0
		}
	}
	for _, s := range t.ownerUpdates {
		if s.owner != 0 && s.no <= count {
			t.owners[s.no] = s.owner
		}
	}
}

func (t *Tracker) step(old, now *dbState, same bool) error {
	was := t.schema
	if !same || t.marks.has(1) {
		root := uint32(1)
		if old.count == 0 {
			root = 0
		}
		c, err := t.schemaRows(old, now, root, same)
		if err != nil {
			return err
		}
		if len(c) > 0 {
			if t.schema, err = was.with(c, now.text); err != nil {
				return err
			}
		}
	}
	if was == t.schema && same {
		slices.Sort(t.marked)
		for _, no := range t.marked {
			if table := was.roots[no]; table != nil {
				if err := t.diffTable(old, now, table, table, same); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return t.diffAllTables(old, now, was, same)
}

// diffAllTables emits the events for dropped, altered and created tables, and then compares the rows of every
// table. It is used when the old database was empty, or when the schema, the text encoding or the usable page
// size has changed.
func (t *Tracker) diffAllTables(old, now *dbState, was *schema, same bool) error {
	pairs, gone := t.matchTables(was)
	for _, table := range gone {
		// The cache t.owners maps pages to their parents. Clear the entry for the dropped table's root page.
		// Stale entries for the table's other pages are harmless: they can cause extra reads, but cannot hide a
		// row change.
		t.ownerUpdates = append(t.ownerUpdates, ownership{table.Root, 0})
		if err := t.emit(Event{Op: TableDropped, Table: table}); err != nil {
			return err
		}
	}
	for _, p := range pairs {
		e := Event{Op: TableCreated, Table: p.now}
		if p.was != nil {
			if p.was.SQL == p.now.SQL && p.was.Name == p.now.Name {
				continue
			}
			e = Event{Op: TableAltered, Table: p.now, Was: p.was, From: columnsFrom(p.was, p.now)}
		}
		if err := t.emit(e); err != nil {
			return err
		}
	}
	for _, p := range pairs {
		if err := t.diffTable(old, now, p.was, p.now, same); err != nil {
			return err
		}
	}
	return nil
}

type pair struct{ was, now *Table }

// matchTables pairs each current table with its definition in the old schema, and also returns the dropped
// tables. New tables have no old definition and come last among the pairs.
//
// Tables are matched by name. A renamed table is recognized by its unchanged root page and column names. Some
// changes, such as different primary key columns, make a table count as dropped and created again. The
// [rekeyed] function detects those changes.
func (t *Tracker) matchTables(was *schema) (pairs []pair, gone []*Table) {
	left := map[uint32]*Table{}
	for name, table := range was.tables {
		if now := t.schema.tables[name]; now == nil || rekeyed(table, now) {
			left[table.Root] = table
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.schema.tables)) {
		now := t.schema.tables[name]
		before := was.tables[name]
		if before != nil && rekeyed(before, now) {
			before = nil
		}
		if other := left[now.Root]; before == nil && other != nil && was.tables[name] == nil &&
			t.schema.tables[Fold(other.Name)] == nil && renamed(other, now) {
			before = other
			delete(left, now.Root)
		}
		pairs = append(pairs, pair{before, now})
	}
	slices.SortStableFunc(pairs, func(a, b pair) int {
		switch {
		case a.was != nil && b.was == nil:
			return -1
		case a.was == nil && b.was != nil:
			return 1
		}
		return 0
	})
	for _, root := range slices.Sorted(maps.Keys(left)) {
		gone = append(gone, left[root])
	}
	return pairs, gone
}

func renamed(was, now *Table) bool {
	return !rekeyed(was, now) && slices.EqualFunc(was.Columns, now.Columns,
		func(a, b Column) bool { return a.Name == b.Name })
}

// rekeyed reports whether a table's definition has changed so much that the table must be reported as dropped
// and created again. That is the case if rows are now identified differently, for example by other key columns.
// It is also the case if the table has become, or has ceased to be, one of the shadow tables that store a
// virtual table's content.
func rekeyed(was, now *Table) bool {
	if was.Internal != now.Internal {
		return true
	}
	if was.SQL == now.SQL {
		return false
	}
	a, b := was.identity(), now.identity()
	if was.WithoutRowid != now.WithoutRowid || (was.Alias < 0) != (now.Alias < 0) || len(a) != len(b) {
		return true
	}
	from := columnsFrom(was, now)
	for i := range b {
		if from[b[i]] != a[i] {
			return true
		}
	}
	return false
}

// identity returns the indices of t's primary key columns, or nil if it has no primary key.
func (t *Table) identity() []int {
	if t.WithoutRowid {
		return t.record[:t.keys]
	}
	return t.Primary
}

// diffTable emits the row changes of one table. The was argument is the table's old definition, or nil if the
// table is new.
func (t *Tracker) diffTable(old, now *dbState, was, table *Table, same bool) error {
	c := comparison{Tracker: t, before: old, after: now, oldTable: was, newTable: table, canPrune: same, sameRecords: old.text == now.text}
	root := uint32(0)
	if was != nil {
		root = was.Root
		if was.SQL != table.SQL {
			c.from = columnsFrom(was, table)
			c.sameRecords = c.sameRecords && sameLayout(was, table, c.from)
			c.canPrune = same && c.sameRecords
		}
	}
	if root != table.Root {
		t.ownerUpdates = append(t.ownerUpdates, ownership{table.Root, 0})
	}
	return c.diffTrees(root, table.Root)
}
