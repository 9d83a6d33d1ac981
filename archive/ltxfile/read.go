package ltxfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Reader reads a file sequentially. It is not safe for concurrent use.
type Reader struct {
	r      *bufio.Reader
	size   int64
	header Header
	unpack *unpacker
	sums   Sums
	at     int64
	prev   uint32
	pages  uint32
	// index is used to verify the page index at the end of the file. For each page that it reads, the reader
	// computes the expected index entry and adds it to this CRC-32C. The stored index must have the same CRC.
	index uint32
	entry []byte
	err   error // first error from Next, including [io.EOF]
}

// NewReader reads the header of a file of the given size. Errors wrap one of this package's errors or come
// from r.
func NewReader(r io.Reader, size int64) (*Reader, error) {
	f := &Reader{r: bufio.NewReaderSize(r, bufferSize(size)), size: size}
	var b [HeaderSize]byte
	if err := readFull(f.r, b[:]); err != nil {
		return nil, fmt.Errorf("read header: %w", err)
	}
	var err error
	if f.header, err = ParseHeader(b[:]); err != nil {
		return nil, err
	}
	f.sums.add(b[:])
	f.at = HeaderSize
	f.unpack = newUnpacker(f.header)
	return f, nil
}

// Header returns the file's header.
func (f *Reader) Header() Header { return f.header }

// Raw returns the CRC-32C of the file's bytes, once Next has returned [io.EOF].
func (f *Reader) Raw() uint32 { return f.sums.raw }

// Next reads the next page into dst, which must be one page long, and returns its number. Pages are in
// ascending order. [io.EOF] means that the entire file was read and verified. Other errors wrap one of this
// package's errors or come from the underlying reader.
func (f *Reader) Next(dst []byte) (uint32, error) {
	if f.err != nil {
		return 0, f.err
	}
	var no uint32
	no, f.err = f.next(dst)
	return no, f.err
}

func (f *Reader) next(dst []byte) (uint32, error) {
	fr, err := f.unpack.next(f.r)
	if err != nil {
		return 0, fmt.Errorf("at offset %d: %w", f.at, err)
	}
	if fr.no == 0 {
		if err := f.finish(); err != nil {
			return 0, err
		}
		return 0, io.EOF
	}
	if !f.header.allowsPage(fr.no, f.prev) {
		return 0, fmt.Errorf("at offset %d: %w: page %d of %d after page %d", f.at, ErrCorrupt, fr.no, f.header.Commit, f.prev)
	}
	if err := f.unpack.unpack(fr, dst); err != nil {
		return 0, fmt.Errorf("at offset %d: %w", f.at, err)
	}
	f.sums.add(fr.head)
	f.sums.addRaw(fr.data)
	f.sums.addContent(dst)
	f.entry = appendEntry(f.entry[:0], fr.no, f.at, fr.length())
	f.index = crc32.Update(f.index, castagnoliTable, f.entry)
	f.prev, f.at, f.pages = fr.no, f.at+fr.length(), f.pages+1
	return fr.no, nil
}

// finish reads the index and trailer, and verifies the file.
func (f *Reader) finish() error {
	// ReadIndex expects to start at the end mark, the zero bytes after the last page frame. This reader has
	// already consumed the end mark, so supply it again.
	mark := bytes.NewReader(make([]byte, endMarkSize))
	index, err := ReadIndex(io.MultiReader(mark, f.r), f.header, f.at, f.size, f.size, func(int, uint32) {})
	if err != nil {
		return err
	}
	var sum uint32
	// This loop runs at most once, because ReadIndex was told not to split the file into smaller chunks.
	for _, c := range index.Chunks {
		sum = c.index
	}
	if index.Pages != f.pages || sum != f.index {
		return fmt.Errorf("read index: %w: the index does not match the file's pages", ErrCorrupt)
	}
	f.sums, err = index.verify(f.sums)
	return err
}

// Verify reads and verifies a file of the given size. It returns the header and the CRC-32C of the file's
// bytes.
func Verify(r io.Reader, size int64) (Header, uint32, error) {
	f, err := NewReader(r, size)
	if err != nil {
		return Header{}, 0, err
	}
	for page := make([]byte, f.header.PageSize); err == nil; {
		_, err = f.Next(page)
	}
	if !errors.Is(err, io.EOF) {
		return Header{}, 0, err
	}
	return f.header, f.Raw(), nil
}

// bufferSize returns the read buffer size for size bytes of input. Most archived files are small, so the buffer
// is scaled to the input, between 512 bytes and 64 KiB.
func bufferSize(size int64) int { return int(min(max(size, 512), 64<<10)) }
