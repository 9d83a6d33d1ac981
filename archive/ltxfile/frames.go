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

// Frames reads chunks of files with one header's page size, one after the other:
// Open, then Next and Page in turns, then Close. One goroutine may use it.
type Frames struct {
	header Header
	unpack *unpacker
	shift  *shifter // by a page

	r       bytes.Reader
	chunk   Chunk
	frame   frame
	at      int64 // in the file, behind frame
	index   uint32
	pages   int
	pending bool // Next gave a page that Page has not taken
	sums    Sums
	entry   []byte
}

// NewFrames returns a reader for files of a page size.
func NewFrames(h Header) *Frames {
	return &Frames{header: h, unpack: newUnpacker(h), shift: newShifter(iso, int64(h.PageSize))}
}

// Open begins with a chunk of the file of a header, which has the page size that
// the reader was made for. Data are its bytes.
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
		return 0, fmt.Errorf("at %d: %w", f.at, err)
	}
	if !f.header.has(f.frame.no, 0) {
		return 0, fmt.Errorf("at %d: %w: page %d of %d", f.at, ErrCorrupt, f.frame.no, f.header.Commit)
	}
	f.entry = appendEntry(f.entry[:0], f.frame.no, f.at, f.frame.length())
	f.index = crc32.Update(f.index, castagnoliTable, f.entry)
	f.at += f.frame.length()
	f.pages++
	f.pending = true
	return f.frame.no, nil
}

// Page uncompresses the page that Next named into dst, which has the length of a
// page, and returns its checksum, as [pagesum.Page] would for all pages but the
// first. Every page has to be taken: the file checksum is of its content.
func (f *Frames) Page(dst []byte) (walstream.Checksum, error) {
	f.pending = false
	if err := f.unpack.unpack(f.frame, dst); err != nil {
		return 0, fmt.Errorf("at %d: %w", f.at-f.frame.length(), err)
	}
	// The content is gone over once, for both checksums.
	content := pagesum.ISO(0, dst)
	f.sums.content = f.shift.mul(crc64.Update(f.sums.content, isoTable, f.frame.head)) ^ content
	f.sums.contentLength += int64(len(f.frame.head) + len(dst))
	var no [4]byte
	binary.BigEndian.PutUint32(no[:], f.frame.no)
	sum := f.shift.mul(crc64.Update(0, isoTable, no[:])) ^ content
	return walstream.ChecksumFlag | walstream.Checksum(sum), nil
}

// Close returns the chunk's sums, after its end was reached. Errors wrap
// [ErrCorrupt]: the frames are not those of the index.
func (f *Frames) Close() (Sums, error) {
	if f.r.Len() != 0 || f.pending || f.pages != f.chunk.Pages || f.index != f.chunk.index {
		return Sums{}, fmt.Errorf("read frames at %d: %w: they are not those of the index", f.chunk.Offset, ErrCorrupt)
	}
	return f.sums, nil
}
