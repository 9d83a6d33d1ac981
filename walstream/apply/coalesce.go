package apply

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// ErrNotOneLine means that the transactions given to [Coalesce] do not form an unbroken sequence of changes to
// one database with one page size.
//
// Reading the merged pages can also return this error, if the input transactions have changed since the merge.
var ErrNotOneLine = errors.New("transactions are not consecutive")

// DefaultCoalesceMemory is the default limit, in bytes, on the page images that Coalesce buffers.
const DefaultCoalesceMemory = 64 << 20

// Coalesce merges consecutive transactions into one that has the same effect. It returns nil if txns is empty.
//
// The memory argument limits the buffer for page content, in bytes; 0 means [DefaultCoalesceMemory].
//
// If the pages exceed that limit, the result's Pages iterator rereads txns, once for each bufferful of pages.
// Transactions may be appended to txns in the meantime, but the existing ones must not change.
func Coalesce(txns iter.Seq2[*walstream.Txn, error], memory int) (*walstream.Txn, error) {
	if memory <= 0 {
		memory = DefaultCoalesceMemory
	}
	c := &coalescer{txns: txns, memory: memory, newest: map[uint32]int{}, images: map[uint32][]byte{}}
	if err := c.read(); err != nil {
		return nil, fmt.Errorf("coalesce transactions: %w", err)
	}
	if c.count == 0 {
		return nil, nil
	}
	return &walstream.Txn{Header: c.header, Pages: c.pages()}, nil
}

type coalescer struct {
	txns   iter.Seq2[*walstream.Txn, error]
	memory int

	header     walstream.Header
	count      int               // transactions read
	newest     map[uint32]int    // maps a page number to the index (from 1) of the last transaction that wrote the page
	images     map[uint32][]byte // maps a page number to its newest image; nil once the memory limit is exceeded
	imageBytes int               // total size of the cached images in bytes
}

// read makes the first pass over the input transactions. It finds the transaction with the newest image of each
// page, and caches the images while they fit in memory.
func (c *coalescer) read() error {
	for t, err := range c.txns {
		if err != nil {
			return err
		}
		if err := c.mergeHeader(&t.Header); err != nil {
			return err
		}
		c.count++
		if t.Kind != walstream.KindPages {
			continue
		}
		for p, err := range t.Pages {
			if err != nil {
				return fmt.Errorf("read pages of %s: %w", t.Post, err)
			}
			if p.No == 0 || p.No > t.PageCount || len(p.Data) != int(t.PageSize) {
				return fmt.Errorf("%w: page %d of %d bytes in %s", ErrMalformed, p.No, len(p.Data), t.Post)
			}
			c.newest[p.No] = c.count
			c.cachePage(p)
		}
		c.header.Post = t.Post // Copy t.Post again, because iterating over t.Pages may have filled in its checksum.
	}
	return nil
}

// mergeHeader checks that h continues the transactions read so far and merges it into c.header.
func (c *coalescer) mergeHeader(h *walstream.Header) error {
	switch {
	case h.Kind != walstream.KindPages && h.Kind != walstream.KindEpoch:
		return fmt.Errorf("%w: a record of kind %d at %s", ErrNotOneLine, h.Kind, h.Post)
	case c.count == 0:
		c.header = *h
		c.header.WAL = walstream.WALPosition{}
		return nil
	case h.Database != c.header.Database, h.Pre != c.header.Post:
		return fmt.Errorf("%w: %s at %s after %s at %s", ErrNotOneLine, h.Database, h.Pre, c.header.Database, c.header.Post)
	}
	c.header.Post, c.header.Time = h.Post, h.Time
	c.header.Uncounted = c.header.Uncounted || h.Uncounted
	if h.Kind == walstream.KindEpoch {
		return nil
	}
	if c.header.Kind == walstream.KindPages {
		if h.PageSize != c.header.PageSize {
			return fmt.Errorf("%w: page size %d after %d", ErrNotOneLine, h.PageSize, c.header.PageSize)
		}
		if h.PageCount < c.header.PageCount {
			c.truncate(h.PageCount)
		}
	}
	c.header.Kind, c.header.PageSize, c.header.PageCount = h.Kind, h.PageSize, h.PageCount
	return nil
}

// truncate drops the pages beyond the end of a database that has shrunk. If the database grows again, later
// transactions supply new images.
func (c *coalescer) truncate(pageCount uint32) {
	maps.DeleteFunc(c.newest, func(no uint32, _ int) bool { return no > pageCount })
	for no, image := range c.images {
		if no > pageCount {
			c.imageBytes -= len(image)
			delete(c.images, no)
		}
	}
}

func (c *coalescer) cachePage(p walstream.Page) {
	if c.images == nil {
		return
	}
	image, ok := c.images[p.No]
	if !ok {
		if c.imageBytes += len(p.Data); c.imageBytes > c.memory {
			c.images = nil
			return
		}
		image = make([]byte, len(p.Data))
		c.images[p.No] = image
	}
	copy(image, p.Data)
}

// pages returns an iterator over the newest version of each changed page. If the pages do not all fit in
// memory, it loads them in chunks by rereading the transactions.
func (c *coalescer) pages() walstream.Pages {
	order := slices.Sorted(maps.Keys(c.newest))
	return func(yield func(walstream.Page, error) bool) {
		if c.images != nil {
			yieldAll(order, c.images, yield)
			return
		}
		part := max(c.memory/int(c.header.PageSize), 1)
		for pages := range slices.Chunk(order, part) {
			images, err := c.load(pages)
			if err != nil {
				yield(walstream.Page{}, err)
				return
			}
			if !yieldAll(pages, images, yield) {
				return
			}
		}
	}
}

func yieldAll(order []uint32, images map[uint32][]byte, yield func(walstream.Page, error) bool) bool {
	for _, no := range order {
		if !yield(walstream.Page{No: no, Data: images[no]}, nil) {
			return false
		}
	}
	return true
}

// load iterates over the transactions again and returns the newest images of the given pages, which must be
// sorted.
func (c *coalescer) load(pages []uint32) (map[uint32][]byte, error) {
	images := make(map[uint32][]byte, len(pages))
	first, last := pages[0], pages[len(pages)-1]
	n := 0
	for t, err := range c.txns {
		if err != nil {
			return nil, err
		}
		if n++; n > c.count {
			break
		}
		if t.Kind != walstream.KindPages {
			continue
		}
		for p, err := range t.Pages {
			if err != nil {
				return nil, fmt.Errorf("read pages of %s: %w", t.Post, err)
			}
			if p.No >= first && p.No <= last && c.newest[p.No] == n {
				images[p.No] = slices.Clone(p.Data)
			}
		}
	}
	if len(images) != len(pages) {
		return nil, fmt.Errorf("read pages again: %d of %d found: %w", len(images), len(pages), ErrNotOneLine)
	}
	return images, nil
}
