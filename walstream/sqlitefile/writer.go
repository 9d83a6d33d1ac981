//go:build linux && cgo

package sqlitefile

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/lsnode/lsnode/internal/sys/vdisk"
)

// ErrTornIndex means that the wal-index header is invalid: a writer died while updating it, or the index is
// uninitialized or truncated. [Writer.Acquire] does not hold the write lock after this error. Any SQLite
// connection recovers the index when it next starts a read, after which Acquire can be retried.
var ErrTornIndex = errors.New("wal-index has no valid header")

// ErrWALDiffers means that the -wal file does not match the wal-index, typically because something other than
// SQLite truncated or replaced the file. [Writer.Acquire], [CheckWAL] and [Reseal] report it. Nothing may be
// appended to such a WAL.
var ErrWALDiffers = errors.New("WAL does not match the wal-index")

// errUnsealed means that the last commit frame has no checksum, or one that differs from the wal-index.
var errUnsealed = errors.New("the checksum of the last frame does not match the wal-index")

// writeBatch is the maximum number of bytes of frames that a Writer buffers before it writes them to the WAL.
const writeBatch = 256 << 10

// Files holds the open files of one database. This package neither opens nor closes them.
type Files struct {
	Main, Wal, Shm *os.File // opened for reading and writing
	Index          *Index   // mapping of Shm
	PageSize       uint32
	// Stamp, if not nil, points to the last known change time and size of Main. Checkpoints and MarkFile
	// update it after their own writes, so that the caller can detect writes by other processes.
	Stamp *Stamp
	// SyncFailures, if not nil, is notified when this package fails to fsync Main or Wal. Linux reports such a
	// failure only once, so other users of the descriptor would never learn of the lost data.
	SyncFailures interface{ Record(*SyncError) }
}

// SyncWAL fsyncs the -wal file. Its error is a [*SyncError].
func (f Files) SyncWAL() error { return f.sync(f.Wal) }

// SyncMain fsyncs the database file. Its error is a [*SyncError].
func (f Files) SyncMain() error { return f.sync(f.Main) }

func (f Files) sync(file *os.File) error {
	err := vdisk.Fdatasync(file)
	if err == nil {
		return nil
	}
	failed := &SyncError{Main: file == f.Main, Err: err}
	if f.SyncFailures != nil {
		f.SyncFailures.Record(failed)
	}
	return failed
}

// Writer appends transactions to a WAL in the same order as SQLite's own writer: frames, then the hash
// table, then the wal-index header, which makes the transaction visible to all readers atomically.
//
//	Acquire ─▶ Page, Page, … Commit ─▶ … ─▶ Restart ─▶ Page … ─▶ Release
//	                        └ Abort
//
// The commit frame is written only by Commit. Until then, neither readers nor crash recovery treat the
// frames written so far as a transaction.
//
// A Writer is not safe for concurrent use.
type Writer struct {
	f    Files
	held bool // the write lock is held
	// hdr is this Writer's copy of the wal-index header, which describes the last commit. No other writer can
	// commit while this Writer holds the write lock.
	hdr IndexHeader
	// synced is set while the WAL consists of one frame that Commit has fsynced together with the WAL header.
	synced bool

	// State of the transaction in progress.
	buf     []byte   // frames not yet written; the last has no checksum yet
	pages   []uint32 // page numbers of the frames in buf
	written uint32   // number of the last frame written to the -wal file and added to the wal-index
	// cksum is the WAL's running checksum so far. The next frame's checksum is computed from it.
	cksum      Cksum
	dirty      bool // part of the transaction may already be in the -wal file or the wal-index
	committing bool // Commit has begun, so the commit frame may be in the -wal file
}

// NewWriter returns a writer that does not hold the write lock yet.
func NewWriter(f Files) *Writer { return &Writer{f: f} }

// Acquire acquires the write lock, waiting for any other writer until ctx is done, and verifies that the
// wal-index is valid. Its error may wrap [ErrTornIndex], [ErrWALDiffers], [ErrRevoked] or ctx's error. On
// error the lock is not held.
func (w *Writer) Acquire(ctx context.Context) error {
	if w.held {
		return nil
	}
	if err := Lock(ctx, w.f.Shm, LockWrite, 1, true); err != nil {
		return fmt.Errorf("acquire write lock: %w", err)
	}
	return w.begin()
}

// TryAcquire is like Acquire but returns false instead of waiting.
func (w *Writer) TryAcquire() (bool, error) {
	if w.held {
		return true, nil
	}
	ok, err := TryLock(w.f.Shm, LockWrite, 1, true)
	if err != nil || !ok {
		return false, err
	}
	if err := w.begin(); err != nil {
		return false, err
	}
	return true, nil
}

// begin validates the wal-index and the end of the WAL after the write lock has been acquired, and cleans
// up after a writer that died. It releases the lock on error.
func (w *Writer) begin() (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, Unlock(w.f.Shm, LockWrite, 1))
		}
	}()
	h, ok := w.f.Index.Header()
	if !ok {
		return fmt.Errorf("read wal-index of %s: %w", w.f.Main.Name(), ErrTornIndex)
	}
	if h.Version == revokedVersion {
		return fmt.Errorf("read wal-index of %s: %w", w.f.Main.Name(), ErrRevoked)
	}
	if h.Version != indexVersion {
		return fmt.Errorf("read wal-index of %s: unknown version %d", w.f.Main.Name(), h.Version)
	}
	if h.MaxFrame > 0 {
		err := w.checkEnd(h)
		if errors.Is(err, errUnsealed) {
			h, err = w.resealTail(h)
		}
		if err != nil {
			return fmt.Errorf("check WAL of %s: %w", w.f.Main.Name(), err)
		}
	}
	w.f.Index.fixBackfill(h.MaxFrame)
	if err := w.f.Index.cleanup(h.MaxFrame); err != nil {
		return err
	}
	w.held, w.hdr, w.synced = true, h, false
	w.reset()
	return nil
}

// resealTail is called when the last WAL frame has a bad checksum. SQLite up to 3.49 can omit checksums, so it
// fills in missing ones and returns the updated wal-index header.
//
// If it finds nothing to fill in, the WAL is really damaged and the error is [ErrWALDiffers].
func (w *Writer) resealTail(h IndexHeader) (IndexHeader, error) {
	w.hdr = h
	resealed, err := w.reseal()
	if err == nil && !resealed {
		err = ErrWALDiffers
	}
	return w.hdr, err
}

// checkEnd verifies that the last committed frame in the -wal file matches the wal-index header h.
func (w *Writer) checkEnd(h IndexHeader) error {
	if h.PageSize != w.f.PageSize {
		return fmt.Errorf("page size %d, want %d: %w", h.PageSize, w.f.PageSize, ErrWALDiffers)
	}
	var b [FrameHeaderSize]byte
	if _, err := w.f.Wal.ReadAt(b[:], FrameOffset(h.MaxFrame, h.PageSize)); err != nil {
		return fmt.Errorf("frame %d: %w: %w", h.MaxFrame, ErrWALDiffers, err)
	}
	switch f := ParseFrameHeader(b[:]); {
	case !f.IsCommit() || f.Salt != h.Salt && !f.Unsealed():
		return fmt.Errorf("frame %d: %w", h.MaxFrame, ErrWALDiffers)
	case f.Unsealed() || f.Cksum != h.Cksum:
		return errUnsealed
	}
	return nil
}

// Held reports whether the write lock is held.
func (w *Writer) Held() bool { return w.held }

// Header returns the Writer's copy of the wal-index header. It describes the last commit as long as the write
// lock is held.
func (w *Writer) Header() IndexHeader { return w.hdr }

// PageCount returns the size of the database after the last commit, in pages.
func (w *Writer) PageCount() (uint32, error) {
	if w.hdr.PageCount != 0 {
		return w.hdr.PageCount, nil
	}
	// The wal-index has no page count before the WAL's first commit. Compute the count from the size of the
	// database file.
	st, err := w.f.Main.Stat()
	if err != nil {
		return 0, fmt.Errorf("read size of database: %w", err)
	}
	return uint32(st.Size() / int64(w.f.PageSize)), nil
}

// ReadPage reads the newest committed image of a page into buf, which must be one page long. A page beyond
// the end of the file reads as zeros. The write lock must be held, so that the WAL cannot restart.
func (w *Writer) ReadPage(no uint32, buf []byte) error {
	frame, err := w.f.Index.Lookup(no, w.hdr.MaxFrame)
	if err != nil {
		return err
	}
	if frame != 0 {
		if _, err := w.f.Wal.ReadAt(buf, FrameOffset(frame, w.f.PageSize)+FrameHeaderSize); err != nil {
			return fmt.Errorf("read page %d from frame %d: %w", no, frame, err)
		}
		return nil
	}
	n, err := w.f.Main.ReadAt(buf, int64(no-1)*int64(w.f.PageSize))
	if errors.Is(err, io.EOF) {
		clear(buf[n:])
		err = nil
	}
	if err != nil {
		return fmt.Errorf("read page %d: %w", no, err)
	}
	return nil
}

// Page adds the page with the given number to the transaction, with a copy of data as its content. After an
// error the caller must call Abort.
func (w *Writer) Page(no uint32, data []byte) error {
	if !w.held || no == 0 || uint32(len(data)) != w.f.PageSize {
		return fmt.Errorf("write page %d of %d bytes: not a page, or write lock not held", no, len(data))
	}
	if w.next() == 0 {
		return fmt.Errorf("write page %d: WAL is full", no)
	}
	frame := FrameHeaderSize + int(w.f.PageSize)
	if len(w.pages) > 0 {
		w.seal(0)
	} else if w.written == 0 {
		if err := w.startWAL(); err != nil {
			return err
		}
	}
	if len(w.buf)+frame > max(writeBatch, frame) {
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.buf = FrameHeader{PageNo: no, Salt: w.hdr.Salt}.Append(w.buf)
	w.buf = append(w.buf, data...)
	w.pages = append(w.pages, no)
	return nil
}

// Commit commits the transaction, which must contain at least one page. pageCount is the new size of the
// database. If sync is set, the transaction is durable before it becomes visible. On error nothing is
// visible, and the caller must call Abort.
func (w *Writer) Commit(pageCount uint32, sync bool) (IndexHeader, error) {
	if len(w.pages) == 0 || pageCount == 0 {
		return w.hdr, fmt.Errorf("commit: %d pages, database of %d pages", len(w.pages), pageCount)
	}
	w.seal(pageCount)
	w.committing = true
	if err := w.flush(); err != nil {
		return w.hdr, err
	}
	onlyFrame := w.written == 1 // flush has not synced the WAL header
	if sync || onlyFrame {
		if err := w.SyncWAL(); err != nil {
			return w.hdr, err
		}
	}
	h := w.hdr
	h.PageSize, h.MaxFrame, h.PageCount, h.Cksum = w.f.PageSize, w.written, pageCount, w.cksum
	h.Change++
	if err := w.f.Index.publish(h); err != nil {
		return w.hdr, err
	}
	w.hdr, w.synced = h, onlyFrame
	w.reset()
	return h, nil
}

// Abort discards the transaction. After a failed Commit it also invalidates the frames left in the file, so
// that recovery cannot mistake them for a commit.
func (w *Writer) Abort() error {
	dirty, committing := w.dirty, w.committing
	w.reset()
	if !dirty {
		return nil
	}
	err := w.f.Index.cleanup(w.hdr.MaxFrame)
	if !committing {
		return err
	}
	off := FrameOffset(w.hdr.MaxFrame+1, w.f.PageSize)
	st, serr := w.f.Wal.Stat()
	if serr != nil || st.Size() <= off {
		return errors.Join(err, serr)
	}
	_, werr := w.f.Wal.WriteAt(make([]byte, FrameHeaderSize), off)
	return errors.Join(err, werr)
}

// SyncWAL makes all committed transactions durable.
func (w *Writer) SyncWAL() error {
	if w.held && w.synced {
		return nil
	}
	return w.f.SyncWAL()
}

// Release aborts any uncommitted transaction and releases the write lock.
func (w *Writer) Release() error {
	if !w.held {
		return nil
	}
	err := w.Abort()
	w.held = false
	return errors.Join(err, Unlock(w.f.Shm, LockWrite, 1))
}

// reset clears the state of the transaction in progress.
func (w *Writer) reset() {
	w.buf, w.pages = w.buf[:0], w.pages[:0]
	w.written, w.cksum, w.dirty, w.committing = w.hdr.MaxFrame, w.hdr.Cksum, false, false
}

// next returns the number of the next frame, or 0 if frame numbers are exhausted.
func (w *Writer) next() uint32 { return w.written + uint32(len(w.pages)) + 1 }

// seal sets the checksum of the last frame in buf. A nonzero pageCount makes it a commit frame.
func (w *Writer) seal(pageCount uint32) {
	frame := w.buf[len(w.buf)-FrameHeaderSize-int(w.f.PageSize):]
	binary.BigEndian.PutUint32(frame[4:], pageCount)
	c := Checksum(w.hdr.BigEndian, w.cksum, frame[:8])
	w.cksum = Checksum(w.hdr.BigEndian, c, frame[FrameHeaderSize:])
	binary.BigEndian.PutUint32(frame[16:], w.cksum[0])
	binary.BigEndian.PutUint32(frame[20:], w.cksum[1])
}

// flush writes the buffered frames to the -wal file and adds them to the wal-index hash table. All of them must
// already have their checksums.
//
// A new WAL header must be on disk before the previous WAL's later frames are overwritten. Otherwise recovery could
// replay only the start of that WAL. The first frame alone needs no such order: if either it or the header has changed,
// recovery accepts no old frame. A transaction of one page, such as the fence mark, therefore takes a single fsync,
// which Commit makes.
func (w *Writer) flush() error {
	if len(w.pages) == 0 {
		return nil
	}
	w.synced = false
	if onlyFrame := w.committing && len(w.pages) == 1; w.written == 0 && !onlyFrame {
		if err := w.SyncWAL(); err != nil {
			return err
		}
	}
	// Grow the index first, so that a full disk is detected before a commit frame is written.
	if err := w.f.Index.grow(w.next() - 1); err != nil {
		return err
	}
	w.dirty = true
	if _, err := w.f.Wal.WriteAt(w.buf, FrameOffset(w.written+1, w.f.PageSize)); err != nil {
		return fmt.Errorf("write WAL: %w", err)
	}
	for _, no := range w.pages {
		if err := w.f.Index.add(w.written+1, no); err != nil {
			return err
		}
		w.written++
	}
	w.buf, w.pages = w.buf[:0], w.pages[:0]
	return nil
}

// startWAL writes a new WAL header before the first frame is written; see flush for its fsync.
func (w *Writer) startWAL() error {
	h := WALHeader{BigEndian: NativeBigEndian(), PageSize: w.f.PageSize}
	var old [WALHeaderSize]byte
	if _, err := w.f.Wal.ReadAt(old[:], 0); err == nil {
		if o, err := ParseWALHeader(old[:]); err == nil {
			h.CheckpointSeq = o.CheckpointSeq + 1
		}
	}
	// Always use new salts. The wal-index may still hold the salts of the old WAL, and reusing them could make
	// frames left by a dead writer look valid.
	h.Salt = nextSalt(w.hdr.Salt)
	b, c := h.Append(old[:0])
	if _, err := w.f.Wal.WriteAt(b, 0); err != nil {
		return fmt.Errorf("write WAL header: %w", err)
	}
	// Update only our copy of the wal-index header. Readers must see an empty WAL until the first commit.
	w.hdr.Salt, w.hdr.BigEndian, w.hdr.PageSize, w.hdr.Cksum = h.Salt, h.BigEndian, h.PageSize, c
	w.cksum = c
	return nil
}
