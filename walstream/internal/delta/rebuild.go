package delta

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// ErrMismatch means that the local database is not the one from which a delta was computed.
var ErrMismatch = errors.New("the delta does not fit the database")

// Rebuild returns the transaction with whole pages. The table and the reader must describe the database at the
// transaction's start position. Neither is modified. Errors wrap [ErrMismatch] or [walstream.ErrCorrupt].
func (d *Delta) Rebuild(table *pagesum.Table, previous PageReader) (*walstream.Txn, error) {
	h := &d.Header
	if table.PageSize() != h.PageSize || table.Checksum() != h.Pre.Checksum {
		return nil, fmt.Errorf("rebuild %s: %w: the database is not at %s", h.Post, ErrMismatch, h.Pre)
	}
	var c *decompressor
	if vtime.Active() { // a decoder has a channel, which tests in virtual time cannot share
		c = new(decompressor)
	} else {
		c = decompressors.Get().(*decompressor)
		defer decompressors.Put(c)
	}
	size := int(h.PageSize)
	c.dict = slices.Grow(c.dict[:0], len(d.entries)*size)
	for _, e := range d.entries {
		if !e.inDict {
			continue
		}
		var ok bool
		if c.dict, ok = appendPrevious(c.dict, e.no, size, previous); !ok {
			return nil, fmt.Errorf("rebuild %s: %w: page %d is unreadable or damaged", h.Post, ErrMismatch, e.no)
		}
	}
	pages, err := c.decompress(d.frame, len(d.entries)*size)
	if err != nil {
		return nil, fmt.Errorf("rebuild %s: %w: %w", h.Post, walstream.ErrCorrupt, err)
	}
	page := func(i int) []byte { return pages[i*size : (i+1)*size : (i+1)*size] }
	update := table.Begin(h.PageCount, nil)
	for i, e := range d.entries {
		update.Set(e.no, pagesum.Page(e.no, page(i)))
	}
	if got := update.Checksum(); got != h.Post.Checksum {
		return nil, fmt.Errorf("rebuild %s: %w: the result has checksum %s", h.Post, ErrMismatch, got)
	}
	return &walstream.Txn{Header: *h, Pages: func(yield func(walstream.Page, error) bool) {
		for i, e := range d.entries {
			if !yield(walstream.Page{No: e.no, Data: page(i)}, nil) {
				return
			}
		}
	}}, nil
}

// decompressor is a zstd decoder with a buffer for its dictionary.
type decompressor struct {
	zstd *zstd.Decoder // nil until first use
	dict []byte
}

var decompressors = sync.Pool{New: func() any { return new(decompressor) }}

// decompress decodes a frame of exactly size bytes with the dictionary c.dict. It stops at the first block that
// exceeds that size.
func (c *decompressor) decompress(frame []byte, size int) (pages []byte, err error) {
	if c.zstd == nil {
		c.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(2*MaxBytes), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
	}
	if err := c.zstd.ResetWithOptions(nil, zstd.WithDecoderDictRaw(0, c.dict)); err != nil {
		return nil, err
	}
	if pages, err = c.zstd.DecodeAll(frame, make([]byte, 0, size)); err == nil && len(pages) != size {
		err = fmt.Errorf("the pages have %d bytes instead of %d", len(pages), size)
	}
	return pages, err
}
