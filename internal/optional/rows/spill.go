package rows

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
)

// spillMemory is how many bytes a temporary buffer collects in memory before it moves them to its file. It is a
// variable so that tests can lower it.
var spillMemory = 2 << 20

// spill is a temporary append-only buffer that overflows to a file. The zero value is ready to use.
type spill struct {
	dir     string   // directory of the file; "" means the system's temporary directory
	file    *os.File // nil until the buffer overflows
	linked  bool     // The file could not be unlinked yet, so reset must remove it.
	flushed int64    // bytes in the file
	tail    []byte   // the newest bytes, held in memory; they follow those in the file
}

func (s *spill) size() int64 { return s.flushed + int64(len(s.tail)) }

// overflow moves the in-memory bytes, s.tail, to the temporary file once they have reached spillMemory.
// Call it after appending to s.tail.
func (s *spill) overflow() (err error) {
	if len(s.tail) < spillMemory {
		return nil
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, ".rows-*"); err != nil {
			return fmt.Errorf("spill changed rows to disk: %w", err)
		}
		// Unlink the file now, so that a crash leaves nothing behind. Windows only allows that after Close.
		s.linked = os.Remove(s.file.Name()) != nil
	}
	if _, err := s.file.WriteAt(s.tail, s.flushed); err != nil {
		return fmt.Errorf("spill changed rows to disk: %w", err)
	}
	s.flushed, s.tail = s.size(), s.tail[:0]
	return nil
}

// ReadAt implements [io.ReaderAt].
func (s *spill) ReadAt(b []byte, at int64) (n int, err error) {
	if at < s.flushed {
		if n, err = s.file.ReadAt(b[:min(int64(len(b)), s.flushed-at)], at); err != nil {
			return n, fmt.Errorf("read spilled rows: %w", err)
		}
		at += int64(n)
	}
	if at >= s.flushed && at < s.size() {
		n += copy(b[n:], s.tail[at-s.flushed:])
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// reset discards the content and releases the memory and the file.
func (s *spill) reset() {
	if s.file != nil {
		_ = s.file.Close() // ignore the error, because the content is no longer needed
		if s.linked {
			_ = os.Remove(s.file.Name())
		}
	}
	*s = spill{dir: s.dir}
}

// rowHeaderSize is the size of the header that precedes each row in the temporary buffer. The header holds the
// size of the row's values in bytes, the rowid and the number of values.
const rowHeaderSize = 8 + 8 + 4

// addRow appends a row and returns a reference to it, which is never 0.
func (s *spill) addRow(rowid int64, row []Value) (ref uint64, err error) {
	ref = uint64(s.size()) + 1
	start := len(s.tail)
	s.tail = append(s.tail, make([]byte, rowHeaderSize)...)
	for _, v := range row {
		s.tail = v.appendTo(s.tail)
	}
	b := s.tail[start:]
	binary.BigEndian.PutUint64(b, uint64(len(b)-rowHeaderSize))
	binary.BigEndian.PutUint64(b[8:], uint64(rowid))
	binary.BigEndian.PutUint32(b[16:], uint32(len(row)))
	return ref, s.overflow()
}

// rowReader reads rows back from a temporary buffer that is no longer written. It reads ahead, because most
// rows are requested in the order in which they were added.
type rowReader struct {
	spill *spill
	// window holds the bytes that were read ahead from the temporary buffer. The start field is their offset in
	// that buffer.
	window []byte
	start  int64
}

const readAhead = 4 << 10

// row returns the row for a reference from addRow, or a nil row for the reference 0.
func (r *rowReader) row(ref uint64) (rowid int64, row []Value, err error) {
	if ref == 0 {
		return 0, nil, nil
	}
	at := int64(ref - 1)
	head, err := r.bytes(at, rowHeaderSize)
	if err != nil {
		return 0, nil, err
	}
	b, err := r.bytes(at+rowHeaderSize, int64(binary.BigEndian.Uint64(head)))
	if err != nil {
		return 0, nil, err
	}
	row, ok := parseValues(b, int(binary.BigEndian.Uint32(head[16:])))
	if !ok {
		return 0, nil, fmt.Errorf("read spilled rows: invalid row at offset %d", at)
	}
	return int64(binary.BigEndian.Uint64(head[8:])), row, nil
}

// bytes returns n bytes from the given offset. Later calls do not overwrite the returned slice.
func (r *rowReader) bytes(at, n int64) ([]byte, error) {
	s := r.spill
	switch {
	case n < 0 || n > s.size()-at:
		return nil, fmt.Errorf("read spilled rows: %w", io.ErrUnexpectedEOF)
	case at >= s.flushed:
		return s.tail[at-s.flushed:][:n], nil
	case at < r.start || at+n > r.start+int64(len(r.window)):
		window := make([]byte, min(max(n+rowHeaderSize, readAhead), s.size()-at))
		if _, err := s.ReadAt(window, at); err != nil {
			return nil, err
		}
		r.window, r.start = window, at
	}
	return r.window[at-r.start:][:n], nil
}
