package ltxstream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/pierrec/lz4/v4"
	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	batchBytes    = 512 << 10
	frameHeadSize = ltx.PageHeaderSize + 4
	// Each of this many batches is compressed by its own goroutine, which makes up for the second pass.
	maxBatches = 2
)

// Encoder writes the same bytes as [ltx.Encoder]. It compresses concurrently, and needs three bytes of memory for each
// page instead of 24.
type Encoder struct {
	ctx     context.Context
	w       io.Writer
	header  ltxfile.Header
	pages   walstream.Checksum
	sum     uint64   // the file checksum so far
	repeat  bool     // sum is final, from an earlier pass, and pages is not needed
	pending []*batch // oldest first
	filling *batch
	added   uint32 // the last page added
	written uint32 // the last page written
	index   []byte // for each page, as varints: the distance from the previous page, and the frame's length
}

// batch is a run of pages and, once it is compressed, their frames.
type batch struct {
	compressor   lz4.Compressor
	compressed   sync.WaitGroup
	numbers      []uint32
	data, frames []byte
	pages        walstream.Checksum
	err          error
}

// Begin writes the file's header.
func (e *Encoder) Begin(h ltxfile.Header) error {
	header := ltx.Header{Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: h.PageSize, Commit: h.Commit,
		MinTXID: ltx.TXID(h.Min), MaxTXID: ltx.TXID(h.Max), Timestamp: h.Time.UnixMilli()}
	b, err := header.MarshalBinary()
	if err = errors.Join(err, header.Validate()); err != nil {
		return fmt.Errorf("start LTX file: %w", err)
	}
	e.header, e.pages, e.filling = h, walstream.ChecksumFlag, new(batch)
	return e.write(b)
}

// Page adds a page. Pages must be in ascending order. It ignores the lock-byte page and pages beyond the database's end.
func (e *Encoder) Page(no uint32, data []byte) error {
	if no > e.header.Commit || no == sqlitefile.LockBytePage(e.header.PageSize) {
		return nil
	}
	if no <= e.added || len(data) != int(e.header.PageSize) {
		return fmt.Errorf("write page %d of %d bytes after page %d: wrong order or size", no, len(data), e.added)
	}
	b := e.filling
	e.added, b.numbers, b.data = no, append(b.numbers, no), append(b.data, data...)
	if len(b.data) < batchBytes {
		return nil
	}
	b.compressed.Go(func() { b.compress(!e.repeat) })
	if e.pending = append(e.pending, b); len(e.pending) <= maxBatches {
		e.filling = new(batch)
		return nil
	}
	e.filling, e.pending = e.pending[0], e.pending[1:]
	return e.flush(e.filling)
}

func (b *batch) compress(sumPages bool) {
	b.frames, b.pages = b.frames[:0], 0
	for i, no := range b.numbers {
		size := len(b.data) / len(b.numbers)
		page, room := b.data[i*size:][:size], frameHeadSize+lz4.CompressBlockBound(size)
		b.frames = slices.Grow(b.frames, room)
		frame := b.frames[len(b.frames):][:room]
		n, err := b.compressor.CompressBlock(page, frame[frameHeadSize:])
		if err != nil || n == 0 {
			b.err = errors.Join(fmt.Errorf("cannot compress page %d", no), err)
			return
		}
		binary.BigEndian.PutUint32(frame, no)
		binary.BigEndian.PutUint16(frame[4:], ltx.PageHeaderFlagSize)
		binary.BigEndian.PutUint32(frame[ltx.PageHeaderSize:], uint32(n))
		if b.frames = b.frames[:len(b.frames)+frameHeadSize+n]; sumPages {
			b.pages = b.pages.XOR(pagesum.Page(no, page))
		}
	}
}

// flush waits until a batch is compressed, writes it, and empties it.
func (e *Encoder) flush(b *batch) error {
	b.compressed.Wait()
	if err := errors.Join(b.err, context.Cause(e.ctx)); err != nil {
		return err
	}
	size, frames := int(e.header.PageSize), b.frames
	for i, no := range b.numbers {
		length := frameHeadSize + binary.BigEndian.Uint32(frames[ltx.PageHeaderSize:])
		e.hash(frames[:frameHeadSize])
		e.hash(b.data[i*size:][:size])
		e.index = binary.AppendUvarint(binary.AppendUvarint(e.index, uint64(no-e.written)), uint64(length))
		e.written, frames = no, frames[length:]
	}
	e.pages, b.numbers, b.data = e.pages.XOR(b.pages), b.numbers[:0], b.data[:0]
	_, err := e.w.Write(b.frames)
	return err
}

func (e *Encoder) hash(b []byte) {
	if !e.repeat {
		e.sum = pagesum.ISO(e.sum, b)
	}
}

// write writes bytes that are stored uncompressed.
func (e *Encoder) write(b []byte) error {
	e.hash(b)
	_, err := e.w.Write(b)
	return err
}

// finish writes the remaining pages, the index and the trailer.
func (e *Encoder) finish() error {
	e.filling.compress(!e.repeat)
	for _, b := range append(e.pending, e.filling) {
		if err := e.flush(b); err != nil {
			return err
		}
	}
	out := make([]byte, ltx.PageHeaderSize) // the end mark, which does not count as part of the index
	no, offset, indexLength := uint64(0), uint64(ltx.HeaderSize), -len(out)
	for rest := e.index; len(rest) > 0; {
		step, n := binary.Uvarint(rest)
		length, m := binary.Uvarint(rest[n:])
		no, rest = no+step, rest[n+m:]
		out = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(out, no), offset), length)
		if offset += length; len(out) >= batchBytes {
			if err := e.write(out); err != nil {
				return err
			}
			indexLength, out = indexLength+len(out), out[:0]
		}
	}
	out = append(out, 0)
	out = binary.BigEndian.AppendUint64(out, uint64(indexLength+len(out)))
	if err := e.write(binary.BigEndian.AppendUint64(out, 0)); err != nil { // no database checksum
		return err
	}
	_, err := e.w.Write(binary.BigEndian.AppendUint64(nil, uint64(walstream.ChecksumFlag)|e.sum))
	return err
}
