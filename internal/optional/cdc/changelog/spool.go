package changelog

import (
	"fmt"
	"io"
	"os"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// spoolMemory is the size above which a spool spills to disk.
const spoolMemory = 16 << 20

// spool is a temporary append-only buffer that starts in memory and spills to an unlinked file.
type spool struct {
	dir  string
	mem  []byte
	file *os.File // nil while the data is in mem
	size int64
}

// Write appends b to the spool. It moves the spool's content to a temporary file once it exceeds spoolMemory.
func (s *spool) Write(b []byte) (int, error) {
	if s.file == nil && len(s.mem)+len(b) > spoolMemory {
		file, err := durable.Nameless(s.dir)
		if err != nil {
			return 0, fmt.Errorf("spill to a temporary file: %w", err)
		}
		if _, err := file.Write(s.mem); err != nil {
			_ = file.Close() // the file is unlinked, so closing discards it
			return 0, err
		}
		s.file, s.mem = file, nil
	}
	if s.file != nil {
		if _, err := s.file.WriteAt(b, s.size); err != nil {
			return 0, err
		}
	} else {
		s.mem = append(s.mem, b...)
	}
	s.size += int64(len(b))
	return len(b), nil
}

// read returns the n bytes at offset at. They are valid until reset.
func (s *spool) read(at int64, n int) ([]byte, error) {
	if at < 0 || at+int64(n) > s.size {
		return nil, io.ErrUnexpectedEOF
	}
	if s.file == nil {
		return s.mem[at : at+int64(n) : at+int64(n)], nil
	}
	b := make([]byte, n)
	_, err := s.file.ReadAt(b, at)
	return b, err
}

// reset empties s and invalidates the slices returned by read. It normally keeps the memory buffer for reuse.
// To save memory while idle, it frees a buffer over 1 MiB that has not been used since the previous reset.
func (s *spool) reset() {
	if s.file != nil {
		_ = s.file.Close() // the file is unlinked, so closing discards it
	}
	if cap(s.mem) > 1<<20 && len(s.mem) == 0 {
		s.mem = nil
	}
	s.file, s.mem, s.size = nil, s.mem[:0], 0
}
