package txlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// maxMergedParts is the number of records up to which a transaction is merged with others. A larger one is streamed,
// so that its size does not affect memory.
const maxMergedParts = 16

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Merged is like [Log.Since], but combines consecutive transactions into one with the newest image of each page. A
// combined transaction ends once its pages add up to limit bytes. Each transaction is valid only during its iteration.
//
// Merged keeps only the pages' locations in memory, and decompresses no superseded image. It reads the others out of
// order, so it suits a part of the log that is still in the page cache. It fails with [ErrNotOnTimeline] if the
// database's log is rewound during the loop.
func (l *Log) Merged(db string, after walstream.Position, limit int64) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		v, err := l.viewAfter(db, after)
		if v != nil {
			defer v.close()
			v.asm.scan.transient = true
			m := &merger{segs: v.segs, limit: limit, yield: yield, newest: map[uint32]pageImage{}}
			err = m.run(v, after)
		}
		if err != nil && err != errStopped {
			yield(nil, fmt.Errorf("read log of %s after %v: %w", db, after, err))
		}
	}
}

// errStopped means that the caller has left its loop.
var errStopped = errors.New("iteration stopped")

// pageImage locates an encoded page inside a record.
type pageImage struct {
	at   format.Location
	size uint32
	crc  uint32 // lets the page be verified without the rest of its record
}

// merger is the state of one loop over [Log.Merged].
type merger struct {
	segs  []*segment
	limit int64
	yield func(*walstream.Txn, error) bool

	header walstream.Header // of the transaction being combined; zero if there is none
	newest map[uint32]pageImage
	buf    []byte
}

// run yields the transactions of v after the given position.
func (m *merger) run(v *view, after walstream.Position) error {
	var failed error
	_, rewound, err := v.walk(after, func(e *storedTxn, _ []*segment, _ error) bool {
		failed = m.add(e)
		return failed == nil
	})
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return err
	case rewound:
		return ErrNotOnTimeline
	}
	return m.flush()
}

// add combines e with the preceding transactions if it can. Otherwise it yields those first.
func (m *merger) add(e *storedTxn) error {
	h := &e.header
	alone := h.Kind != walstream.KindPages || len(e.parts) > maxMergedParts
	full := int64(len(m.newest))*int64(m.header.PageSize) >= m.limit
	if alone || full || h.PageSize != m.header.PageSize {
		if err := m.flush(); err != nil {
			return err
		}
	}
	if alone {
		return m.emit(*h, e.pages(m.segs))
	}
	if m.header.Kind == 0 {
		m.header = *h
	}
	if h.PageCount < m.header.PageCount {
		maps.DeleteFunc(m.newest, func(no uint32, _ pageImage) bool { return no > h.PageCount })
	}
	m.header.Post, m.header.Time, m.header.PageCount, m.header.WAL = h.Post, h.Time, h.PageCount, h.WAL
	m.header.Uncounted = m.header.Uncounted || h.Uncounted
	for r, err := range e.records(m.segs) {
		if err != nil {
			return err
		}
		at := e.start
		if e.parts != nil {
			at = e.parts[r.record.Part].at
		}
		at.Off += int64(len(r.bytes) - r.record.PackedSize())
		for no, packed := range r.record.Packed {
			m.newest[no] = pageImage{at, uint32(len(packed)), crc32.Checksum(packed, castagnoli)}
			at.Off += int64(len(packed))
		}
	}
	return nil
}

// flush yields the combined transaction, if there is one.
func (m *merger) flush() error {
	if m.header.Kind == 0 {
		return nil
	}
	err := m.emit(m.header, m.pages)
	m.header = walstream.Header{}
	clear(m.newest)
	return err
}

// emit passes one transaction to the caller's loop.
func (m *merger) emit(h walstream.Header, pages walstream.Pages) error {
	if !m.yield(&walstream.Txn{Header: h, Pages: pages}, nil) {
		return errStopped
	}
	return nil
}

// pages yields the pages of the combined transaction in ascending order.
func (m *merger) pages(yield func(walstream.Page, error) bool) {
	each := func(no uint32, data []byte) error {
		if !yield(walstream.Page{No: no, Data: data}, nil) {
			return errStopped
		}
		return nil
	}
	for _, no := range slices.Sorted(maps.Keys(m.newest)) {
		image := m.newest[no]
		err := m.read(image)
		if err == nil {
			_, err = walstream.Unpack(m.buf, m.header.PageSize, no-1, no, each)
		}
		if err == errStopped {
			return
		}
		if err != nil {
			yield(walstream.Page{}, corrupt(image.at, err))
			return
		}
	}
}

// read reads an encoded page into m.buf and verifies it.
func (m *merger) read(image pageImage) error {
	m.buf = slices.Grow(m.buf[:0], int(image.size))[:image.size]
	if err := readAt(m.segs, image.at, m.buf); err != nil {
		return err
	}
	if crc32.Checksum(m.buf, castagnoli) != image.crc {
		return fmt.Errorf("%w: checksum mismatch", walstream.ErrCorrupt)
	}
	return nil
}
