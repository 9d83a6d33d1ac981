package txlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// segment is one file of the log.
type segment struct {
	no   uint64
	file file
	head format.Head
	// begin is the offset at which the segment's log entries start. Before it come the file header and the
	// roster, a list of each database's position.
	begin int64
	refs  atomic.Int32 // reference count, held by the log and its readers; the file is closed at 0

	// end is the offset at which the records end. It is guarded by Log.mu. Bytes before it never change, except
	// when an incomplete transaction, which no reader has seen, is rolled back.
	end int64

	// preallocEnd is the offset up to which the file has been preallocated with zeros. New records overwrite
	// the zeros, and may extend past this offset. It belongs to the backlog's write while one runs, and is otherwise
	// guarded by Log.write.
	preallocEnd int64

	backlog backlog // empty unless this is the active segment

	// sealed and nameDurable are guarded by Log.files.
	sealed      bool // the segment is full and synced, and has a footer unless writing it failed
	nameDurable bool // the directory entry has been synced

	// touched is the set of databases whose log changed in this segment.
	//
	// footer is the encoded index of a full segment, while it waits to be appended to the file. footerSize is
	// the size of that index once it is in the file.
	//
	// All three fields are guarded by Log.mu.
	touched    map[string]struct{}
	footer     []byte
	footerSize int64
}

func segmentName(no uint64) string { return fmt.Sprintf("%016x.log", no) }

// parseSegmentName is the inverse of segmentName.
func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, ".log")
	if !ok || len(digits) != 16 {
		return 0, false
	}
	no, err := strconv.ParseUint(digits, 16, 64)
	return no, err == nil && segmentName(no) == name
}

func newSegment(head format.Head, f file, end int64) *segment {
	s := &segment{no: head.No, file: f, head: head, begin: end, end: end, touched: map[string]struct{}{}}
	s.refs.Store(1)
	return s
}

// read fills b from an offset.
func (s *segment) read(b []byte, off int64) error {
	return readFull(s.file, s.backlog.read(b, off), off)
}

// acquire keeps the file open until release.
func (s *segment) acquire() { s.refs.Add(1) }

func (s *segment) release() error {
	if s.refs.Add(-1) > 0 {
		return nil
	}
	return s.file.Close()
}

// CorruptError reports a location at which the log is damaged or unreadable.
type CorruptError struct {
	File   string
	Offset int64
	Err    error // wraps walstream's ErrCorrupt, ErrVersion or ErrTorn, or an I/O error
}

// Error returns a message that includes the file and offset.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("read log segment %s at offset %d: %v", e.File, e.Offset, e.Err)
}

// Unwrap returns the cause.
func (e *CorruptError) Unwrap() error { return e.Err }

func corrupt(at format.Location, err error) error {
	if errors.Is(err, ErrClosed) {
		return err
	}
	return &CorruptError{segmentName(at.Seg), at.Off, err}
}

// isDamage reports whether err is caused by invalid content rather than by an I/O failure.
func isDamage(err error) bool {
	return errors.Is(err, walstream.ErrCorrupt) || errors.Is(err, walstream.ErrTorn) ||
		errors.Is(err, walstream.ErrVersion)
}

// frame is one entry in a segment: a transaction record, or a control frame with the log's own metadata.
// Only its start has been read, so its length is known but its content is not verified yet.
type frame struct {
	at   format.Location
	size int
	head []byte // the first RecordHeaderSize bytes at the frame's location, or fewer at the end of a segment
}

func (f *frame) isRecord() bool { return !format.IsControl(f.head) }
func (f *frame) end() format.Location {
	return format.Location{Seg: f.at.Seg, Off: f.at.Off + int64(f.size)}
}
func (f *frame) part() uint32     { return binary.BigEndian.Uint32(f.head[8:]) }
func (f *frame) isLast() bool     { return f.head[5]&2 != 0 }
func (f *frame) database() uint32 { return walstream.RecordDatabase(f.head) }

const readAhead = 64 << 10

// scanner steps through the entries (frames) of consecutive segment files. It is not safe for concurrent use.
type scanner struct {
	segs []*segment
	ends []int64 // for each segment, the offset at which this scan stops
	at   format.Location

	buf         []byte          // read-ahead buffer
	bufAt       format.Location // location of the first byte of buf
	bufRetained bool            // a caller may still refer to buf, so it must not be reused
	transient   bool            // set if callers discard returned bytes before the next call, so buf can be reused
	failed      error
}

// next returns the next frame, or io.EOF after the last.
func (s *scanner) next() (frame, error) {
	if s.failed != nil {
		return frame{}, s.failed
	}
	for len(s.segs) > 0 && s.at.Off >= s.ends[0] {
		s.segs, s.ends = s.segs[1:], s.ends[1:]
		if len(s.segs) > 0 {
			s.at = format.Location{Seg: s.segs[0].no, Off: format.HeadSize}
		}
	}
	if len(s.segs) == 0 {
		return frame{}, io.EOF
	}
	left := s.ends[0] - s.at.Off
	head, err := s.peek(int(min(left, walstream.RecordHeaderSize)))
	if err != nil {
		return frame{}, s.fail(err)
	}
	f := frame{at: s.at, head: head}
	if format.IsControl(head) {
		f.size, err = format.ControlSize(head)
	} else {
		f.size, err = walstream.RecordSize(head)
	}
	if err == nil && int64(f.size) > left {
		err = fmt.Errorf("%w: %d of %d bytes", walstream.ErrTorn, left, f.size)
	}
	if err != nil {
		return frame{}, s.fail(err)
	}
	s.at.Off += int64(f.size)
	return f, nil
}

func (s *scanner) fail(err error) error {
	s.failed = corrupt(s.at, err)
	return s.failed
}

// load returns all bytes of f, which must be the frame that s.next returned last. The caller may retain the
// bytes unless s.transient is set.
func (s *scanner) load(f *frame) ([]byte, error) {
	s.at = f.at
	b, err := s.peek(f.size)
	if err != nil {
		return nil, s.fail(err)
	}
	s.at, s.bufRetained, f.head = f.end(), !s.transient, b[:min(len(f.head), len(b))]
	return b, nil
}

// prefix returns the first n bytes of f, which must be the scanner's most recent frame. It may refill the
// scanner's buffer, and updates f to match.
func (s *scanner) prefix(f *frame, n int) ([]byte, error) {
	after := s.at
	s.at = f.at
	b, err := s.peek(n)
	if err != nil {
		return nil, s.fail(err)
	}
	s.at, f.head = after, b[:len(f.head)]
	return b, nil
}

// peek returns the next n bytes without advancing.
func (s *scanner) peek(n int) ([]byte, error) {
	if from := s.at.Off - s.bufAt.Off; s.bufAt.Seg == s.at.Seg && from >= 0 && from+int64(n) <= int64(len(s.buf)) {
		return s.buf[from : from+int64(n) : from+int64(n)], nil
	}
	want := int(min(s.ends[0]-s.at.Off, int64(max(n, readAhead))))
	if s.bufRetained || cap(s.buf) < want {
		s.buf, s.bufRetained = make([]byte, want), false
	}
	s.buf, s.bufAt = s.buf[:want], s.at
	if err := s.segs[0].read(s.buf, s.at.Off); err != nil {
		s.buf = nil
		return nil, err
	}
	return s.buf[:n:n], nil
}

// readFull reads exactly len(b) bytes at an offset.
func readFull(r io.ReaderAt, b []byte, off int64) error {
	n, err := r.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: file ends after %d of %d bytes", walstream.ErrTorn, n, len(b))
	}
	if errors.Is(err, os.ErrClosed) {
		return ErrClosed
	}
	return err
}
