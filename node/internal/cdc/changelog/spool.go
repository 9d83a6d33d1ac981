package changelog

import (
	"fmt"
	"io"
	"os"

	"github.com/lsnode/lsnode/walstream/durable"
)

// spoolMemory is how much a spool holds in memory.
const spoolMemory = 16 << 20

// spool holds bytes for a while: few in memory, more in a file without a name.
type spool struct {
	dir  string
	mem  []byte
	file *os.File // nil: all is in mem
	size int64
}

// Write appends bytes.
func (s *spool) Write(b []byte) (int, error) {
	if s.file == nil && len(s.mem)+len(b) > spoolMemory {
		file, err := durable.Nameless(s.dir)
		if err != nil {
			return 0, fmt.Errorf("hold what is too much for memory: %w", err)
		}
		if _, err := file.Write(s.mem); err != nil {
			_ = file.Close() // it has no name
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

// read returns so many bytes from a place on. They stay until reset.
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

// reset forgets everything. What was read before may change from then on. Much memory is kept only while it is needed.
func (s *spool) reset() {
	if s.file != nil {
		_ = s.file.Close() // it has no name
	}
	if cap(s.mem) > 1<<20 && len(s.mem) == 0 {
		s.mem = nil
	}
	s.file, s.mem, s.size = nil, s.mem[:0], 0
}
