package capture

import (
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// framesBytes is the maximum size of one read from the WAL.
const framesBytes = 256 << 10

// frames is a read-ahead buffer for WAL frames. Reading a few frames too many costs less than an extra system
// call. The buffered frames are valid only while the WAL cannot restart.
type frames struct {
	db    *sqlitedb.DB
	buf   []byte
	first uint32 // first frame in buf; 0 if the buffer is empty
	count uint32
}

// reset empties the buffer.
func (f *frames) reset() { f.first, f.count = 0, 0 }

// has reports whether the frame with the given number is buffered.
func (f *frames) has(no uint32) bool { return f.first != 0 && no >= f.first && no-f.first < f.count }

// get returns the WAL frame with the given number: its header followed by its page. The result is valid until
// the next call. If the frame is not buffered, get also reads ahead, but not beyond the frame that the second
// argument names.
func (f *frames) get(no, last uint32) ([]byte, error) {
	size := sqlitefile.FrameHeaderSize + int(f.db.PageSize())
	if !f.has(no) {
		f.reset()
		count := min(last-no+1, max(uint32(framesBytes/size), 1))
		if need := int(count) * size; cap(f.buf) < need {
			f.buf = make([]byte, need)
		}
		f.buf = f.buf[:int(count)*size]
		if err := readWAL(f.db, f.buf, sqlitefile.FrameOffset(no, f.db.PageSize())); err != nil {
			return nil, fmt.Errorf("read frames %d to %d: %w", no, no+count-1, err)
		}
		f.first, f.count = no, count
	}
	return f.buf[int(no-f.first)*size:][:size], nil
}

// readWAL reads bytes that must exist according to the wal-index. If the WAL has since been truncated, the
// error wraps errFrames.
func readWAL(db *sqlitedb.DB, buf []byte, off int64) error {
	_, err := db.Wal().ReadAt(buf, off)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: it ends before byte %d", errFrames, off+int64(len(buf)))
	}
	return err
}
