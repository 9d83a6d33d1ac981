package ltxfile

import (
	"cmp"
	"container/heap"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// collectInMemory is the maximum page data, in bytes, that a Collector holds in memory.
const collectInMemory = 16 << 20

// ErrPageSize means that pages of different sizes were added to one file.
var ErrPageSize = errors.New("page size has changed")

// Collector merges consecutive transactions into one LTX file that has the newest version of each
// page. It collects pages in memory, in a batch. When the batch reaches collectInMemory bytes, it is written to
// an unnamed temporary file as a run, which is a sequence sorted by page number. [Collector.Build] then merges
// all collected pages, optionally on top of an existing snapshot.
//
//	Add, Add, … ─▶ batch ─▶ runs ─┬─▶ Build ─▶ File
//	                     snapshot ┘
//
// A Collector is not safe for concurrent use, and the caller must close it.
type Collector struct {
	dir      string
	pageSize uint32
	commit   uint32 // Database size in pages after the last added transaction.
	// minCommit is the smallest page count that the database had during the collected transactions. Pages
	// beyond that count were truncated, so their earlier contents are obsolete.
	minCommit uint32
	steps     int

	// batch holds the pages that are in memory, by page number. Each value is a slice of one of the buffers in
	// the blocks field.
	batch  map[uint32][]byte
	blocks []*block
	free   []byte // unused part of the most recently allocated memory block
	held   int    // bytes of page data currently held in memory
	spool  *Spool
	runs   []run // the sorted sequences of pages in the temporary file, oldest first
	total  int64
}

// run is a sequence of pages that a Collector has moved from memory to its temporary file. The pages are in
// ascending order, each preceded by its 4-byte page number.
type run struct {
	start, end int64
	last       uint32 // highest page number in this sequence of pages
	limit      uint32 // Pages above this number are obsolete because the database later shrank.
}

// block is a buffer that holds the contents of several pages for a Collector.
type block [256 << 10]byte

// blockPool recycles page buffers between collectors. The archiver creates a collector for every segment that
// it uploads, and allocating new memory each time would cost more than copying the pages.
var blockPool = sync.Pool{New: func() any { return new(block) }}

// NewCollector returns an empty collector that creates its temporary file, if it needs one, in dir.
func NewCollector(dir string) *Collector {
	return &Collector{dir: dir, batch: map[uint32][]byte{}, spool: NewSpool(dir), minCommit: math.MaxUint32}
}

// Bytes returns the approximate size of the collected pages. A page that was added several times may be
// counted more than once.
func (c *Collector) Bytes() int64 { return c.total + int64(c.held) }

// Close releases the collector's memory and temporary file.
func (c *Collector) Close() error {
	c.resetBatch()
	return c.spool.Close()
}

// resetBatch discards the pages held in memory and returns their buffers to blockPool.
func (c *Collector) resetBatch() {
	clear(c.batch)
	for _, b := range c.blocks {
		blockPool.Put(b)
	}
	c.blocks, c.free, c.held = nil, nil, 0
}

// Add adds the pages of a transaction.
func (c *Collector) Add(t *walstream.Txn) error {
	if err := c.begin(t.PageSize, t.PageCount); err != nil {
		return err
	}
	for p, err := range t.Pages {
		if err != nil {
			return err
		}
		if err := c.put(p.No, p.Data); err != nil {
			return err
		}
	}
	return nil
}

// begin prepares the collector for the pages of the next transaction. The commit argument is the
// database's size in pages after that transaction. If the database shrinks, collected pages beyond the
// new size are dropped.
func (c *Collector) begin(pageSize, commit uint32) error {
	if c.steps > 0 && pageSize != c.pageSize {
		return fmt.Errorf("collect pages: %w, from %d to %d", ErrPageSize, c.pageSize, pageSize)
	}
	if c.steps > 0 && commit < c.commit {
		maps.DeleteFunc(c.batch, func(no uint32, _ []byte) bool { return no > commit })
		for i := range c.runs {
			c.runs[i].limit = min(c.runs[i].limit, commit)
		}
	}
	c.steps++
	c.pageSize, c.commit, c.minCommit = pageSize, commit, min(c.minCommit, commit)
	return nil
}

func (c *Collector) put(no uint32, data []byte) error {
	if no > c.commit || no == sqlitefile.LockBytePage(c.pageSize) {
		return nil
	}
	if have, ok := c.batch[no]; ok {
		copy(have, data)
		return nil
	}
	if c.held+len(data) > collectInMemory {
		if err := c.flush(); err != nil {
			return err
		}
	}
	if len(c.free) < len(data) {
		b := blockPool.Get().(*block)
		c.blocks, c.free = append(c.blocks, b), b[:]
	}
	page := c.free[:len(data):len(data)]
	c.free = c.free[len(data):]
	copy(page, data)
	c.batch[no] = page
	c.held += len(data)
	return nil
}

// flush moves the pages in memory to the temporary file, as a sequence sorted by page number. Such a sequence
// is called a run.
//
// Where possible, flush extends the previous run, so that fewer runs need merging later. A run is not extended
// if the database has shrunk since the run was written.
func (c *Collector) flush() error {
	if len(c.batch) == 0 {
		c.resetBatch()
		return nil
	}
	pages := slices.Sorted(maps.Keys(c.batch))
	n := len(c.runs)
	if n == 0 || c.runs[n-1].last >= pages[0] || c.runs[n-1].limit != math.MaxUint32 {
		c.runs = append(c.runs, run{start: c.spool.Size(), limit: math.MaxUint32})
		n++
	}
	for _, no := range pages {
		var b [4]byte
		binary.BigEndian.PutUint32(b[:], no)
		if _, err := c.spool.Write(b[:]); err != nil {
			return err
		}
		if _, err := c.spool.Write(c.batch[no]); err != nil {
			return err
		}
	}
	c.runs[n-1].end, c.runs[n-1].last = c.spool.Size(), pages[len(pages)-1]
	c.total += int64(c.held)
	c.resetBatch()
	return nil
}

// Build writes the collected pages to a new LTX file. If base is not nil, Build reads that snapshot to its end
// and applies the collected pages on top, so the result is a new snapshot. The header h provides the file's
// TXID range and time; Build fills in PageSize and Commit.
func (c *Collector) Build(ctx context.Context, h Header, base *Reader) (_ *File, err error) {
	if base != nil {
		if err := c.setBase(base.Header()); err != nil {
			return nil, err
		}
	}
	h.PageSize, h.Commit = c.pageSize, c.commit
	w, err := newWriter(c.dir, h)
	if err != nil {
		return nil, err
	}
	if err := c.merge(ctx, base, w.page); err != nil {
		return nil, errors.Join(err, w.abort())
	}
	return w.finish()
}

// setBase prepares to apply c's pages on top of a snapshot, whose header is h. It fails if their page sizes
// differ. If c is empty, c takes its page size and page count from the snapshot.
func (c *Collector) setBase(h Header) error {
	switch {
	case c.steps == 0:
		c.pageSize, c.commit = h.PageSize, h.Commit
	case h.PageSize != c.pageSize:
		return fmt.Errorf("merge with snapshot: %w, from %d to %d", ErrPageSize, h.PageSize, c.pageSize)
	}
	return nil
}

// merge calls emit with the newest version of each page, in ascending page order. It is a k-way merge of the
// optional base snapshot, the sorted runs of pages in the temporary file, and the pages in memory.
func (c *Collector) merge(ctx context.Context, base *Reader, emit func(no uint32, data []byte) error) error {
	var all cursors
	add := func(limit uint32, next func(dst []byte) (uint32, error)) error {
		cur := &cursor{age: -len(all), limit: min(limit, c.commit), data: make([]byte, c.pageSize), next: next}
		if ok, err := cur.step(); err != nil || !ok {
			return err
		}
		all = append(all, cur)
		return nil
	}
	if base != nil {
		if err := add(c.minCommit, base.Next); err != nil {
			return err
		}
	}
	for _, r := range c.runs {
		if err := add(r.limit, c.readRun(r)); err != nil {
			return err
		}
	}
	if err := add(math.MaxUint32, c.readBatch()); err != nil {
		return err
	}
	heap.Init(&all)
	for prev := uint32(0); len(all) > 0; {
		cur := all[0]
		if cur.no != prev {
			if err := cmp.Or(ctx.Err(), emit(cur.no, cur.data)); err != nil {
				return err
			}
			prev = cur.no
		}
		ok, err := cur.step()
		switch {
		case err != nil:
			return err
		case ok:
			heap.Fix(&all, 0)
		default:
			heap.Pop(&all)
		}
	}
	return nil
}

// readRun returns an iterator over r, a sorted sequence of pages in the temporary file. Each call copies one
// page into its argument and returns the page number, or io.EOF at the end.
func (c *Collector) readRun(r run) func([]byte) (uint32, error) {
	in := io.NewSectionReader(c.spool, r.start, r.end-r.start)
	record := make([]byte, 4+c.pageSize)
	return func(dst []byte) (uint32, error) {
		if _, err := io.ReadFull(in, record); err != nil {
			return 0, err
		}
		copy(dst, record[4:])
		return binary.BigEndian.Uint32(record), nil
	}
}

// readBatch returns an iterator over the pages held in memory, in ascending order. Each call copies one page
// into its argument and returns the page number, or io.EOF at the end.
func (c *Collector) readBatch() func([]byte) (uint32, error) {
	pages := slices.Sorted(maps.Keys(c.batch))
	return func(dst []byte) (uint32, error) {
		if len(pages) == 0 {
			return 0, io.EOF
		}
		no := pages[0]
		pages = pages[1:]
		copy(dst, c.batch[no])
		return no, nil
	}
}

// cursor iterates over one sorted source of pages during a merge, and holds that source's current page.
type cursor struct {
	// age orders the inputs of a merge: newer inputs have lower values. If several inputs have the same page,
	// the merge uses the newest.
	age   int
	limit uint32
	no    uint32
	data  []byte
	next  func(dst []byte) (uint32, error)
}

// step advances to the next page, and returns false at the end of the input. Pages that the database has since
// truncated are skipped. They are still read, so that the whole input is verified.
func (c *cursor) step() (bool, error) {
	for {
		no, err := c.next(c.data)
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if no <= c.limit {
			c.no = no
			return true, nil
		}
	}
}

// cursors is a heap of merge inputs, ordered by their current page number. For the same page, the newest input
// comes first.
type cursors []*cursor

func (h cursors) Len() int { return len(h) }
func (h cursors) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].no, h[j].no), cmp.Compare(h[i].age, h[j].age)) < 0
}
func (h cursors) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursors) Push(x any)   { *h = append(*h, x.(*cursor)) }
func (h *cursors) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}
