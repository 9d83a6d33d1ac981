package dbfile

// SQLite's last connection checkpoints and deletes the WAL, so operators are used to copying a backup over a database that
// nobody has open. SQLite would replay a remaining WAL over that backup, and a single voter would accept the mixture.

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Empty checkpoints and truncates the WAL of a stopping single voter, if the log has all its commits and no
// application has it open. It then records the files' state, so that [Database.Resume] needs no scan. It waits for no
// application. Capture must have ended, and the caller closes the database next.
//
// After an error or a crash at any point, either the WAL is complete, or the main file has all commits on disk.
func (s *SoleWAL) Empty(ctx context.Context) (err error) {
	d := s.d
	files, _ := d.health()
	if files == reconcile.Replaced && d.relinked == nil { // a deploy may change a link, and restart the node before it notices
		d.removeWALAtClose(ctx, d.observeRelinkedAtStop())
	}
	if files != reconcile.Usable {
		return nil
	}
	defer d.LockContent()()
	if d.endedCapture == nil {
		return nil
	}
	d.awaitBorrowersLocked() // Their connections would look like an application's.
	if d.Disk.Pending() {    // The WAL may be the only durable copy of pages that a checkpoint has failed to write.
		if err := d.inspect.checkMainOnDisk(); err != nil {
			return err
		}
	}
	if err := d.TXLog.Sync(ctx); err != nil {
		return err
	}
	w := sqlitefile.NewWriter(d.File.Files())
	if locked, err := w.TryAcquire(); err != nil || !locked {
		return err
	}
	defer func() { err = errors.Join(err, w.Release()) }()
	// Capture vouches for the writes to the main file so far. StillTouched reports the later ones of other processes.
	if _, err := d.File.Touched(); err != nil || !s.mayEmptyLocked(ctx, w.Header()) {
		return err
	}
	last := d.TXLog.Last(d.Name)
	if now, err := stampFiles(d.File, last); err != nil || now == s.stamps.emptied() {
		return err
	}
	// A checkpoint that fills the disk could fail the rest of the stop.
	if err := checkRoomToGrow(d.File, w.Header().PageCount); err != nil {
		return err
	}
	if emptied, err := checkpointAndTruncate(ctx, d.File, w, 0); err != nil || !emptied {
		return err
	}
	s.stamps.recordEmptied(d.File, last)
	return nil
}

// mayEmptyLocked reports whether the files have exactly the logged content, and no application uses the WAL's frames.
// The caller also holds the write lock.
func (s *SoleWAL) mayEmptyLocked(ctx context.Context, h sqlitefile.IndexHeader) bool {
	d := s.d
	_, open, err := sqlitefile.Holder(d.File.Shm(), sqlitefile.LockDMS)
	inUse := open && h.MaxFrame > 0
	if err != nil || inUse || !d.endedCapture.Unchanged() {
		return false
	}
	// A checkpoint does not verify the frames that it copies.
	return d.File.Index().Backfill() == h.MaxFrame || d.inspect.walLogged(ctx)
}

// checkpointAndTruncate durably moves all commits from the WAL to the main file. It returns false if a reader limits
// the checkpoint, or still uses the WAL after the given wait. w holds the write lock.
func checkpointAndTruncate(ctx context.Context, file *sqlitedb.DB, w *sqlitefile.Writer, wait time.Duration) (bool, error) {
	if _, err := file.Checkpoint(sqlitefile.AllFrames); err != nil || file.Index().Backfill() != w.Header().MaxFrame {
		return false, err
	}
	// An application may have checkpointed without an fsync. Sync also reports an earlier fsync that has failed.
	if err := file.Sync(ctx); err != nil {
		return false, err
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if restarted, err := w.Restart(waiting, 0); err != nil || !restarted {
		return false, err
	}
	return true, file.Files().SyncWAL()
}

// checkRoomToGrow returns an error unless the disk has room for a main file with the given number of pages.
func checkRoomToGrow(file *sqlitedb.DB, pageCount uint32) error {
	main, err := file.Written()
	if growth := int64(pageCount)*int64(file.PageSize()) - main.Size; err == nil && growth > 0 {
		return space.Check(filepath.Dir(file.Main().Name()), growth)
	}
	return err
}

// StampRemaining lets the next start notice if the WAL that a stopping single voter leaves behind is removed. The
// caller closes the database next.
func (s *SoleWAL) StampRemaining() error {
	d := s.d
	last := d.TXLog.Last(d.Name)
	switch {
	case last.IsZero():
		return nil
	case s.lostSinceStop(last), d.state.get().Finding == reconcile.LostWAL: // no warning has reported that loss yet
		return s.stamps.recordLost(d.Path, last)
	case !d.IsOpen():
		return nil
	}
	return s.stamps.recordRemaining(d.File, last)
}
