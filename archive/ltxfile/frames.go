package ltxfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/crc64"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// Frames decodes the pages in a [Chunk] of an LTX file. For each chunk, call Open, then Next and Page
// alternately, then Close. A Frames can be reused for further chunks and for other files with the same page
// size. It is not safe for concurrent use.
type Frames struct {
	header Header
	unpack *unpacker
	// Each page contributes to two CRCs: the page checksum and the file checksum. The decoder hashes the page
	// only once, and then combines the result into both CRCs with the help of this lookup table.
	shift *shifter

	r       bytes.Reader
	chunk   Chunk
	frame   frame
	at      int64 // file offset at which the next frame starts
	index   uint32
	pages   int
	pending bool // true between a call to Next that returns a page and the matching call to Page
	sums    Sums
	entry   []byte
}

// NewFrames returns a decoder for files with the page size of h.
func NewFrames(h Header) *Frames {
	return &Frames{header: h, unpack: newUnpacker(h), shift: newShifter(iso, int64(h.PageSize))}
}

// Open starts decoding chunk c of the file with header h. The data argument holds the chunk's bytes. The file
// must have the page size that was passed to NewFrames.
func (f *Frames) Open(h Header, c Chunk, data []byte) error {
	if int64(len(data)) != c.Length {
		return fmt.Errorf("read frames at %d: %w: %d bytes of %d", c.Offset, ErrTruncated, len(data), c.Length)
	}
	if h.PageSize != f.header.PageSize {
		return fmt.Errorf("read frames at %d: %w: pages of %d bytes instead of %d", c.Offset, ErrCorrupt, h.PageSize,
			f.header.PageSize)
	}
	f.r.Reset(data)
	f.header, f.chunk, f.at, f.index, f.pages, f.pending = h, c, c.Offset, 0, 0, false
	f.sums = Sums{}
	f.sums.addRaw(data)
	return nil
}

// Next returns the number of the next page, or 0 at the chunk's end.
func (f *Frames) Next() (uint32, error) {
	if f.r.Len() == 0 {
		return 0, nil
	}
	var err error
	if f.frame, err = f.unpack.next(&f.r); err != nil {
		return 0, fmt.Errorf("at offset %d: %w", f.at, err)
	}
	if !f.header.allowsPage(f.frame.no, 0) {
		return 0, fmt.Errorf("at offset %d: %w: page %d of %d", f.at, ErrCorrupt, f.frame.no, f.header.Commit)
	}
	f.entry = appendEntry(f.entry[:0], f.frame.no, f.at, f.frame.length())
	f.index = crc32.Update(f.index, castagnoliTable, f.entry)
	f.at += f.frame.length()
	f.pages++
	f.pending = true
	return f.frame.no, nil
}

// Frames.Page decompresses the current page into dst, which must be one page long. Call it for every page that
// Next finds, because the file checksum covers the uncompressed data.
//
// It returns the page's checksum. For page 1, ignore that result and compute the checksum with [pagesum.Page],
// which disregards the read-only flag in that page.
func (f *Frames) Page(dst []byte) (walstream.Checksum, error) {
	f.pending = false
	if err := f.unpack.unpack(f.frame, dst); err != nil {
		return 0, fmt.Errorf("at offset %d: %w", f.at-f.frame.length(), err)
	}
	// Hash the page once, and derive both the file checksum and the page checksum from the result.
	content := pagesum.ISO(0, dst)
	f.sums.content = f.shift.mul(crc64.Update(f.sums.content, isoTable, f.frame.head)) ^ content
	f.sums.contentLength += int64(len(f.frame.head) + len(dst))
	var no [4]byte
	binary.BigEndian.PutUint32(no[:], f.frame.no)
	sum := f.shift.mul(crc64.Update(0, isoTable, no[:])) ^ content
	return walstream.ChecksumFlag | walstream.Checksum(sum), nil
}

// Close returns the checksums of the chunk, which must have been read to its end. The error wraps
// [ErrCorrupt] if the frames do not match the index.
func (f *Frames) Close() (Sums, error) {
	if f.r.Len() != 0 || f.pending || f.pages != f.chunk.Pages || f.index != f.chunk.index {
		return Sums{}, fmt.Errorf("read frames at %d: %w: the frames do not match the index", f.chunk.Offset, ErrCorrupt)
	}
	return f.sums, nil
}
