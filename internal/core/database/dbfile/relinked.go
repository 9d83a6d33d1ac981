package dbfile

// If a link in a database's path changes, the former file stays where it is, with its WAL. Without lsnode, its last
// connection would checkpoint and remove that WAL. The node's locks prevent that, and SQLite would apply the WAL to the next
// file that a job puts in the former one's place. So the node acts as the last connection when it closes the former file.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var (
	errFormerOverwritten = errors.New("the file may have been overwritten; if so, remove its -wal and -shm before you open it")
	errFormerWALDamaged  = errors.New("the WAL does not match its wal-index")
)

// relinkedFile is an open database file that is still in its place, although the database's path leads elsewhere.
type relinkedFile struct {
	d    *Database
	path string // without links
	mark byte   // the fence mark that the file gets when its WAL is removed
	// writable is set if applications could write to the file, and therefore checkpoint it.
	writable bool
	// overwritten holds the evidence from before the fence, whose writes to the WAL and the state record hide it.
	overwritten bool
}

// observeRelinked returns nil unless a changed link has left the open file behind. The file is to stay fenced, even on a single
// voter. An application may have resolved the link at its start, and syncs of the new file would confirm its commits there.
func (d *Database) observeRelinked() *relinkedFile {
	f := &relinkedFile{d: d, path: strings.TrimSuffix(d.File.Wal().Name(), "-wal"), mark: sqlitefile.MarkFenced}
	if !d.History.exists() || !f.leftBehind() {
		return nil
	}
	record := d.replica.Record()
	f.writable = record.Open
	f.overwritten = record.Odd || d.replica.Overwritten() || f.writtenOutsideSQLite()
	return f
}

// observeRelinkedAtStop is [Database.observeRelinked] for a single voter that stops, and so leaves its files writable.
func (d *Database) observeRelinkedAtStop() *relinkedFile {
	f := d.observeRelinked()
	if f != nil {
		f.mark = sqlitefile.MarkWAL
	}
	return f
}

// removeWALAtClose makes [Database.Close] try to checkpoint f and remove its WAL. It does nothing if f is nil.
func (d *Database) removeWALAtClose(ctx context.Context, f *relinkedFile) {
	if f != nil {
		d.relinked = f
		d.forgetSQL(ctx) // the pooled connections would count as an application's
	}
}

// leftBehind reports whether the database's path leads elsewhere, while all three open files are in their places. A missing
// link does not count, because the node continues with the same file when that link is back.
func (f *relinkedFile) leftBehind() bool {
	file := f.d.File
	inPlace := isOpenAs(f.path, file.Main()) && isOpenAs(f.path+"-wal", file.Wal()) && isOpenAs(f.path+"-shm", file.Shm())
	return inPlace && f.d.CheckVolume() == nil && !file.AtPath()
}

// isOpenAs reports whether path leads to an open file.
func isOpenAs(path string, open *os.File) bool {
	named, namedErr := os.Stat(path)
	opened, openErr := open.Stat()
	return namedErr == nil && openErr == nil && os.SameFile(named, opened)
}

// writtenOutsideSQLite reports whether the main file has a write that no checkpoint explains. Unlike a comparison of pages,
// it also works for a file whose pages are all in the WAL.
func (f *relinkedFile) writtenOutsideSQLite() bool {
	file := f.d.File
	if !f.writable {
		touched, err := file.StillTouched()
		return touched || err != nil
	}
	header, _ := file.Index().Header()
	neverCheckpointed := header.MaxFrame > 0 && file.Index().Attempted() == 0
	return neverCheckpointed && modTime(file.Main()).After(modTime(file.Wal()))
}

// close makes one attempt to remove the WAL, and logs a failure. The caller has stopped all other users of the open files,
// and closes them next, which releases the locks.
func (f *relinkedFile) close(ctx context.Context) {
	last, err := f.lockAsLastConnection()
	if last && f.leftBehind() {
		err = f.removeWAL(context.WithoutCancel(ctx)) // a stopping node has no later opportunity
	}
	if err != nil {
		f.d.Logger.Warn("the file to which the path used to lead keeps its WAL, which would corrupt a new file of that name",
			"database", f.d.Name, "file", f.path, "error", err)
	}
}

// lockAsLastConnection takes the exclusive lock under which SQLite removes a WAL. It returns false if another connection has
// the file open. It first gives up the node's shared lock, so that such a connection can be the last one whenever it closes.
func (f *relinkedFile) lockAsLastConnection() (bool, error) {
	file := f.d.File
	if err := sqlitefile.Unlock(file.Main(), 0, 0); err != nil { // length 0 means the whole file
		return false, err
	}
	if locked, err := sqlitefile.TryLockMain(file.Main()); err != nil || !locked {
		return false, err
	}
	// An application that has closed a second descriptor of the main file has lost its lock there, but not this one.
	if _, used, err := sqlitefile.Holder(file.Shm(), sqlitefile.LockDMS); err != nil || used {
		return false, err
	}
	// An application that has lost both locks cannot be detected, but it still takes the write lock for each commit.
	return sqlitefile.TryLock(file.Shm(), sqlitefile.LockWrite, 1, true)
}

// removeWAL checkpoints and removes the WAL. After an error or a crash at any point, either the WAL is complete, or the main
// file has all commits on disk.
func (f *relinkedFile) removeWAL(ctx context.Context) error {
	file := f.d.File
	header, ok := file.Index().Header()
	if !ok || !f.d.inspect.framesIntact(header, file.Index().Backfill(), header.MaxFrame) {
		return errFormerWALDamaged
	}
	if err := f.checkNotOverwritten(ctx, header); err != nil {
		return err
	}
	if f.d.Disk.Pending() { // The WAL may be the only durable copy of pages that a checkpoint has failed to write.
		if err := f.d.inspect.checkMainOnDisk(); err != nil {
			return err
		}
	}
	if err := checkRoomToGrow(file, header.PageCount); err != nil {
		return err
	}
	if _, err := file.Checkpoint(sqlitefile.AllFrames); err != nil {
		return err
	}
	if file.Index().Backfill() != header.MaxFrame {
		return errors.New("the checkpoint is incomplete")
	}
	// Without the fence mark, an application that has lost its locks would commit to the removed WAL, and lose those commits.
	if f.mark != sqlitefile.MarkFenced {
		if err := sqlitefile.RevokeIndex(file.Shm(), file.Index()); err != nil {
			return err
		}
	}
	// An application may have checkpointed without an fsync, and MarkFile skips its own if the mark is unchanged.
	if err := errors.Join(file.MarkFile(ctx, f.mark), file.Sync(ctx)); err != nil {
		return err
	}
	if err := file.RemoveWAL(); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(f.path))
}

// checkNotOverwritten returns an error if a job may have copied its next database over the file, which a checkpoint would
// corrupt.
func (f *relinkedFile) checkNotOverwritten(ctx context.Context, header sqlitefile.IndexHeader) error {
	d := f.d
	if f.overwritten || d.File.Emptied() || f.writtenOutsideSQLite() {
		return errFormerOverwritten
	}
	if !f.writable {
		return nil
	}
	// An application's checkpoint changes the modification time too, so only the content shows a copy that followed it.
	last, _ := d.TXLog.LastHeader(d.Name)
	table, logged := d.inspect.tableAt(last.Post), uint32(0)
	if table == nil {
		return errFormerOverwritten
	}
	if last.WAL.Salt == header.Salt {
		logged = last.WAL.Frame
	}
	d.File.StandStill()
	if wrong, err := capture.Below(ctx, d.File, logged, table, tamperCheckPages); err != nil || len(wrong) > 0 {
		return errors.Join(errFormerOverwritten, err)
	}
	return nil
}
