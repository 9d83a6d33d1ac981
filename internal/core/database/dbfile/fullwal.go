package dbfile

// Capture pins the WAL until its commits are logged. If that WAL has filled the log's volume, each waits for the other. A
// single voter's file overrides its log, so it can truncate the WAL first, and find the unlogged commits by a scan.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var (
	// ErrNothingToReclaim means that the truncation of the WAL would not help the log.
	ErrNothingToReclaim = errors.New("truncating the WAL would not make room for the log")

	errWALPinned    = errors.New("a read transaction still uses it; end that transaction, for example by restarting the application")
	errFilesSuspect = errors.New("the database's files are damaged or have changed; free other space")
)

// reclaimMargin is the space that a truncation must leave beyond the unlogged pages. It is also the size of the smallest WAL
// that is worth a scan.
const reclaimMargin = 1 << 20

// walSpace describes a volume that holds both the WAL and the log, in bytes.
type walSpace struct {
	free     int64
	wal      int64
	growth   int64 // what a checkpoint adds to the main file
	unlogged int64 // the pages that the log lacks
}

// check returns nil if a checkpoint fits, and the unlogged pages fit after the truncation.
func (s walSpace) check() error {
	switch {
	case s.wal < reclaimMargin, s.free+s.wal-s.growth < s.unlogged+reclaimMargin:
		return ErrNothingToReclaim
	case s.growth > s.free:
		return fmt.Errorf("its checkpoint needs %d MB of free space; free that much, or enlarge the volume", (s.growth+1<<20-1)>>20)
	}
	return nil
}

// A Reclaim is one attempt to give the disk space of a single voter's WAL to the log. Call Prepare, end capture, and call
// Truncate. After an error or a crash at any point, either the WAL is complete, or the main file has all commits on disk.
type Reclaim struct {
	d        *Database
	verified bool           // Prepare has compared the main file with the log
	main     sqlitedb.Stamp // the main file after Prepare
}

// PlanReclaim returns an error if a [Reclaim] cannot succeed now. It reads no pages. full is the log's error.
func (s *SoleWAL) PlanReclaim(ctx context.Context, full error) (*Reclaim, error) {
	d := s.d
	h, ok := d.File.Index().Header()
	if files, _ := d.health(); files != reconcile.Usable || !ok {
		return nil, errFilesSuspect
	}
	logDir := d.Dir
	if failed, ok := errors.AsType[*fs.PathError](full); ok { // The log can have a volume of its own.
		logDir = filepath.Dir(failed.Path)
	}
	room, err := d.inspect.walSpace(h, logDir)
	if err != nil {
		return nil, err
	}
	// The operator must end a long read first, because the WAL would take any space that is freed.
	if room.wal >= reclaimMargin && d.inspect.readerLimitsCheckpoint(h) {
		return nil, errWALPinned
	}
	if err := room.check(); err != nil {
		return nil, err
	}
	if d.File.Index().Backfill() == h.MaxFrame {
		if err := d.inspect.awaitWALReaders(ctx); err != nil {
			return nil, err
		}
	}
	return &Reclaim{d: d}, nil
}

// Prepare verifies the files and checkpoints the WAL, as an application may at any time. Capture can therefore continue
// after an error. c is the interrupted capture, or nil if it has already ended.
func (r *Reclaim) Prepare(ctx context.Context, c *capture.Capture) error {
	d := r.d
	if err := reseal(ctx, d.File); err != nil {
		return err
	}
	h, err := d.File.Header(ctx)
	if err != nil {
		return err
	}
	if err := r.checkWAL(h); err != nil {
		return err
	}
	if c != nil {
		if err := r.checkMain(ctx, c, h); err != nil {
			return err
		}
		r.verified = true
	}
	// After a complete checkpoint, new readers ignore the WAL.
	if _, err := d.File.Checkpoint(h.MaxFrame); err != nil {
		return err
	}
	if r.main, err = d.File.Stamp(); err != nil {
		return err
	}
	return d.inspect.awaitWALReaders(ctx)
}

// reseal adds the frame checksums that SQLite has omitted. Capture does so only after it has logged those frames.
func reseal(ctx context.Context, file *sqlitedb.DB) error {
	h, _ := file.Index().Header()
	if unsealed, err := sqlitefile.HasUnsealed(file.Files(), h); err != nil || !unsealed {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, repairWait)
	defer cancel()
	lock, err := file.LockWrite(waiting)
	if err != nil {
		return err
	}
	return errors.Join(sqlitefile.Reseal(file.Files()), lock.Release())
}

// checkWAL returns an error unless the WAL can safely be checkpointed and discarded.
func (r *Reclaim) checkWAL(h sqlitefile.IndexHeader) error {
	d, in := r.d, r.d.inspect
	if replaced, _ := d.File.Replaced(); replaced || d.File.Check() != nil {
		return errFilesSuspect
	}
	// A checkpoint does not verify the frames that it copies.
	copied := d.File.Index().Backfill()
	if copied < h.MaxFrame && !(in.framesIntact(h, 0, h.MaxFrame) && in.imagesValid(h, in.newestImages(h, copied))) {
		return errFilesSuspect
	}
	if d.Disk.Pending() { // The WAL may be the only durable copy of pages that a checkpoint has failed to write.
		return in.checkMainOnDisk()
	}
	return nil
}

// checkMain returns an error if the main file has changes that no commit explains, because the scan would log them.
func (r *Reclaim) checkMain(ctx context.Context, c *capture.Capture, h sqlitefile.IndexHeader) error {
	d := r.d
	wrong, err := capture.Below(ctx, d.File, d.inspect.loggedFrames(h), d.Table, math.MaxUint32)
	if err != nil {
		return err
	}
	// Capture checks for writes that bypass SQLite before it tries the log, which may also have room by now.
	switch _, err := c.Flush(ctx); {
	case err == nil:
		return ErrNothingToReclaim
	case len(wrong) > 0, !space.Full(err):
		return errFilesSuspect
	}
	return nil
}

// Truncate completes the checkpoint and truncates the WAL. Capture must have ended. The database stays open and writable.
func (r *Reclaim) Truncate(ctx context.Context) (err error) {
	d := r.d
	defer d.LockContent()()
	d.awaitBorrowersLocked()
	if err := d.TXLog.Sync(ctx); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, repairWait)
	defer cancel()
	w := sqlitefile.NewWriter(d.File.Files())
	if err := w.Acquire(waiting); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Release()) }()
	if now, err := d.File.Stamp(); err != nil || now != r.main {
		return errors.Join(errFilesSuspect, err)
	}
	if err := r.checkWAL(w.Header()); err != nil {
		return err
	}
	if emptied, err := checkpointAndTruncate(ctx, d.File, w, repairWait); err != nil {
		return err
	} else if !emptied {
		return errWALPinned
	}
	// The scan must not report the signs of a loss that the ended capture has already dealt with.
	d.unsealed.set(false)
	d.recreated = false
	if r.verified {
		d.SoleWAL.reclaimed, err = d.File.Stamp()
	}
	return err
}

// justReclaimed reports whether the main file is as a [Reclaim] has left it, so that it differs from the log only by later commits.
func (s *SoleWAL) justReclaimed() bool {
	now, err := s.d.File.Stamp()
	return err == nil && now == s.reclaimed
}

// walSpace measures the volume of logDir. It returns [ErrNothingToReclaim] if the WAL is on another volume.
func (in *inspector) walSpace(h sqlitefile.IndexHeader, logDir string) (s walSpace, err error) {
	var main, wal, log unix.Stat_t
	err = errors.Join(unix.Fstat(int(in.file.Main().Fd()), &main), unix.Fstat(int(in.file.Wal().Fd()), &wal), unix.Stat(logDir, &log))
	if err != nil {
		return s, err
	}
	if wal.Dev != log.Dev {
		return s, ErrNothingToReclaim
	}
	pageSize := int64(in.file.PageSize())
	s.free, _ = space.Free(logDir)
	s.wal = wal.Size
	// A checkpoint that has failed may have allocated blocks beyond the end of the file.
	s.growth = max(int64(h.PageCount)*pageSize-max(main.Size, main.Blocks*512), 0)
	for range in.newestImages(h, in.loggedFrames(h)) {
		s.unlogged += pageSize
	}
	return s, nil
}

// readerLimitsCheckpoint reports whether a reader other than capture prevents a complete checkpoint.
func (in *inspector) readerLimitsCheckpoint(h sqlitefile.IndexHeader) bool {
	if in.file.Index().Backfill() == h.MaxFrame {
		return false
	}
	for i := range sqlitefile.ReadLocks {
		if mark, _ := in.file.Index().ReadMark(i); mark < h.MaxFrame && in.hasReader(i) {
			return true
		}
	}
	return false
}

// awaitWALReaders waits briefly for the end of the read transactions that prevent a restart of the WAL.
func (in *inspector) awaitWALReaders(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, repairWait)
	defer cancel()
	for i := 1; i < sqlitefile.ReadLocks; i++ {
		for in.hasReader(i) {
			if !backoff.Sleep(waiting, time.Millisecond) {
				return errWALPinned
			}
		}
	}
	return nil
}

// hasReader reports whether a reader other than capture may hold the given read lock.
func (in *inspector) hasReader(lock int) bool {
	_, held, err := sqlitefile.Holder(in.file.Shm(), sqlitefile.LockRead(lock))
	return held || err != nil
}
