package delta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
)

// Source is a copy of a transaction's pages and of their previous images. Collecting is cheap and must happen
// before the database changes again. Encoding takes longer, and can run later in another goroutine.
type Source struct {
	header   walstream.Header
	entries  []entry
	pages    []byte // in the order of entries
	previous []byte // previous images of the entries that are in a dictionary, in the same order
}

var sources = sync.Pool{New: func() any { return new(Source) }}

// Collect copies the pages of t, which must be of kind [walstream.KindPages], and reads their previous images.
// A page without a previous image is encoded too, but takes more space. Collect iterates over t.Pages twice.
func Collect(t *walstream.Txn, previous PageReader) (*Source, error) {
	if err := t.Validate(); err != nil || t.Kind != walstream.KindPages {
		return nil, errors.Join(fmt.Errorf("collect delta of kind %d: invalid transaction", t.Kind), err)
	}
	size, total := int(t.PageSize), 0
	for _, err := range t.Pages {
		if err != nil {
			return nil, fmt.Errorf("collect delta: %w", err)
		}
		if total += size; total > MaxBytes {
			return nil, ErrTooLarge
		}
	}
	s := sources.Get().(*Source)
	*s = Source{header: t.Header, entries: s.entries[:0], pages: slices.Grow(s.pages[:0], total),
		previous: slices.Grow(s.previous[:0], total)}
	for p, err := range t.Pages {
		if err != nil {
			return nil, fmt.Errorf("collect delta: %w", err)
		}
		e := entry{no: p.No}
		s.previous, e.inDict = appendPrevious(s.previous, p.No, size, previous)
		s.entries, s.pages = append(s.entries, e), append(s.pages, p.Data...)
	}
	return s, nil
}

// appendPrevious appends the previous image of a page to b, and reports whether that image is available.
func appendPrevious(b []byte, no uint32, size int, previous PageReader) ([]byte, bool) {
	grown := slices.Grow(b, size)[:len(b)+size]
	if !previous(no, grown[len(b):]) {
		return b, false
	}
	return grown, true
}

// Size returns the number of bytes of memory that s holds.
func (s *Source) Size() int { return cap(s.pages) + cap(s.previous) }

// Encode appends the delta to b. The error wraps [ErrTooLarge] if the delta would exceed limit bytes. The
// Source must not be used afterwards.
func (s *Source) Encode(b []byte, limit int) ([]byte, error) {
	defer s.release()
	c := compressors.Get().(*compressor)
	defer compressors.Put(c)
	start := len(b)
	b = appendHeader(b, &s.header, s.entries)
	b, err := c.compress(b, start+limit-4, s.pages, s.previous)
	if err != nil {
		return nil, fmt.Errorf("encode delta: %w", err)
	}
	return binary.BigEndian.AppendUint32(b, wire.CRC(b[start:])^walstream.NameHash(s.header.Database)), nil
}

// release recycles a small Source. Large buffers are left to the garbage collector, because small transactions
// would otherwise hold them while they wait to be encoded.
func (s *Source) release() {
	if cap(s.pages) <= levels[0].limit {
		sources.Put(s)
	}
}

// levels lists the zstd level for each size of transaction. A faster level has a smaller hash table, and misses
// most matches in a dictionary beyond its limit.
var levels = [...]struct {
	limit int
	level zstd.EncoderLevel
}{{128 << 10, zstd.SpeedFastest}, {512 << 10, zstd.SpeedDefault}, {MaxBytes, zstd.SpeedBetterCompression}}

// compressor holds a zstd encoder for each level. They are created on first use.
type compressor [len(levels)]*zstd.Encoder

var compressors = sync.Pool{New: func() any { return new(compressor) }}

// compress appends a zstd frame to b. It gives up as soon as b would exceed limit bytes.
func (c *compressor) compress(b []byte, limit int, pages, dict []byte) (_ []byte, err error) {
	i := 0
	for len(pages) > levels[i].limit {
		i++
	}
	if c[i] == nil {
		// The window covers the pages and their dictionary.
		c[i], err = zstd.NewWriter(nil, zstd.WithEncoderLevel(levels[i].level), zstd.WithWindowSize(2*levels[i].limit),
			zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true),
			zstd.WithAllLitEntropyCompression(true))
		if err != nil {
			return nil, err
		}
	}
	out := &limitedBuffer{b, limit}
	if err := c[i].ResetWithOptions(out, zstd.WithEncoderDictRaw(0, dict)); err != nil {
		return nil, err
	}
	if _, err := c[i].Write(pages); err != nil {
		return nil, err
	}
	err = c[i].Close()
	return out.b, err
}

type limitedBuffer struct {
	b     []byte
	limit int
}

// Write appends p, or returns [ErrTooLarge].
func (w *limitedBuffer) Write(p []byte) (int, error) {
	if len(w.b)+len(p) > w.limit {
		return 0, ErrTooLarge
	}
	w.b = append(w.b, p...)
	return len(p), nil
}
