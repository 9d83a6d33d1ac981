package ltxfile

import (
	"fmt"
	"io"
	"os"

	"github.com/lsnode/lsnode/internal/sys/diskpace"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// spoolInMemory is the number of bytes that a Spool buffers before it spills to a file.
const spoolInMemory = 1 << 20

// Spool buffers written data for later reading. It keeps small amounts in memory and spills larger ones to an
// unnamed temporary file, which disappears when the process exits. One goroutine writes, and afterward several
// may read. The caller must close the Spool.
type Spool struct {
	dir  string // directory in which to create the temporary file
	buf  []byte // data not yet written to the temporary file
	file *os.File
	size int64 // bytes already written to the temporary file
}

// NewSpool returns an empty spool that creates its file, if it needs one, in dir.
func NewSpool(dir string) *Spool { return &Spool{dir: dir} }

// Write appends to the spool.
func (s *Spool) Write(b []byte) (int, error) {
	s.buf = append(s.buf, b...)
	if len(s.buf) < spoolInMemory {
		return len(b), nil
	}
	if err := s.flush(); err != nil {
		return 0, err
	}
	return len(b), nil
}

// flush moves the buffered data to the temporary file, which it creates on first use.
func (s *Spool) flush() error {
	if s.file == nil {
		f, err := durable.Nameless(s.dir)
		if err != nil {
			return fmt.Errorf("create spool: %w", err)
		}
		s.file = f
	}
	if _, err := s.file.WriteAt(s.buf, s.size); err != nil {
		return fmt.Errorf("write spool: %w", err)
	}
	diskpace.WriteBack(s.file, s.size, int64(len(s.buf)))
	s.size += int64(len(s.buf))
	s.buf = s.buf[:0]
	return nil
}

// Size returns how many bytes the spool holds.
func (s *Spool) Size() int64 { return s.size + int64(len(s.buf)) }

// ReadAt implements [io.ReaderAt].
func (s *Spool) ReadAt(p []byte, off int64) (n int, err error) {
	if off < s.size {
		n, err = s.file.ReadAt(p[:min(int64(len(p)), s.size-off)], off)
		if err != nil {
			return n, fmt.Errorf("read spool: %w", err)
		}
	}
	if rest := off + int64(n) - s.size; n < len(p) && rest < int64(len(s.buf)) {
		n += copy(p[n:], s.buf[rest:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Close releases the spool's memory and file.
func (s *Spool) Close() error {
	s.buf = nil
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
