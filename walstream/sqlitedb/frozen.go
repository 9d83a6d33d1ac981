package sqlitedb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Frozen holds the write lock of a database in any journal mode, without changing the file. Writers get
// SQLITE_BUSY meanwhile; readers are not affected. It is not safe for concurrent use.
//
// Close releases the lock. In WAL mode, [Frozen.SetMark] releases it too.
type Frozen struct {
	db   *DB
	lock *WriteLock // nil in rollback-journal mode, where db.main holds SQLite's RESERVED lock
	stat os.FileInfo
}

// reservedByte is the byte that a writer in rollback-journal mode locks.
const reservedByte = pendingByte + 1

// Freeze opens a database in any journal mode and waits for its write lock until ctx is done. Set the shared
// argument if the application uses the database in this process; see [Options.Shared]. A file that is not a
// usable database causes the same errors as in [Open].
func Freeze(ctx context.Context, path string, shared bool) (_ *Frozen, err error) {
	f := new(Frozen)
	switch f.db, err = Open(ctx, path, Options{Shared: shared}); {
	case err == nil:
		f.lock, err = f.db.LockWrite(ctx)
	case Refused(err) == NotWAL:
		f.db = &DB{path: path, shared: shared}
		err = f.lockRollback(ctx)
	default:
		return nil, err
	}
	if err == nil {
		f.stat, err = f.db.main.Stat()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// lockRollback acquires the SHARED and RESERVED locks of a database in rollback-journal mode. It polls, and
// releases the SHARED lock between attempts. Holding that lock while waiting would keep the current writer
// from committing.
func (f *Frozen) lockRollback(ctx context.Context) error {
	db := f.db
	if err := db.openMain(); err != nil {
		return err
	}
	for {
		ok, err := sqlitefile.TryLock(db.main, sharedFirst, sharedSize, false)
		if ok {
			ok, err = sqlitefile.TryLock(db.main, reservedByte, 1, true)
		}
		if ok {
			break
		}
		if err := errors.Join(err, sqlitefile.Unlock(db.main, sharedFirst, sharedSize)); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("lock %s: a write transaction is open: %w", db.path, context.Cause(ctx))
		case <-time.After(2 * time.Millisecond):
		}
	}
	page1, err := f.readPage(1)
	if err != nil {
		return err
	}
	if h, err := sqlitefile.ParseDBHeader(page1); err != nil || h.ReadVersion == sqlitefile.MarkWAL ||
		h.PageSize != db.pageSize {
		return fmt.Errorf("lock %s: its journal mode or page size changed concurrently; try again", db.path)
	}
	return nil
}

// readPage reads a page from the main file.
func (f *Frozen) readPage(no uint32) ([]byte, error) {
	page := make([]byte, f.db.pageSize)
	if _, err := f.db.main.ReadAt(page, int64(no-1)*int64(len(page))); err != nil {
		return nil, fmt.Errorf("read page %d of %s: %w", no, f.db.path, err)
	}
	return page, nil
}

// WAL reports whether the database is in WAL mode.
func (f *Frozen) WAL() bool { return f.lock != nil }

// PageSize returns the page size in bytes.
func (f *Frozen) PageSize() uint32 { return f.db.pageSize }

// Modified returns when the database was last written: the modification time of the main file, or that of a
// nonempty WAL if it is later. The main file's time is the one read when [Freeze] took the write lock.
func (f *Frozen) Modified() time.Time {
	at := f.stat.ModTime()
	if f.WAL() {
		if wal, err := f.db.wal.Stat(); err == nil && wal.Size() > 0 && wal.ModTime().After(at) {
			return wal.ModTime()
		}
	}
	return at
}

// Stale reports whether the file was moved, replaced or modified since Freeze. That is possible because
// SQLite's locks do not stop programs such as cp and mv.
func (f *Frozen) Stale() bool {
	now, err := os.Stat(f.db.path)
	if err != nil || !os.SameFile(now, f.stat) || now.Size() != f.stat.Size() || !now.ModTime().Equal(f.stat.ModTime()) {
		return true
	}
	if !f.WAL() {
		return false
	}
	replaced, _ := f.db.Replaced()
	return replaced
}

// EachPage calls visit for the pages of the database, and returns the page count. Page 1 is adjusted to look
// like that of an ordinary WAL database, whatever the journal mode.
//
// In WAL mode, EachPage skips SQLite's lock-byte page, which holds no data.
func (f *Frozen) EachPage(ctx context.Context, visit func(no uint32, data []byte)) (count uint32, err error) {
	if !f.WAL() {
		return f.eachRollbackPage(ctx, visit)
	}
	s, err := f.db.Snapshot(ctx, true)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for p, err := range s.Pages(1) {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return 0, err
		}
		visit(p.No, p.Data)
	}
	return s.PageCount(), nil
}

func (f *Frozen) eachRollbackPage(ctx context.Context, visit func(no uint32, data []byte)) (uint32, error) {
	count := uint32(f.stat.Size() / int64(f.db.pageSize))
	for no := uint32(1); no <= count; no++ {
		page, err := f.readPage(no)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return 0, err
		}
		if no == 1 {
			_, version, _ := sqlite3.Version()
			sqlitefile.ConvertToWAL(page, uint32(version))
		}
		visit(no, page)
	}
	return count, nil
}

// Mark returns the database's current write version, byte 18 of page 1. A value above 2 makes the database
// read-only.
func (f *Frozen) Mark() (byte, error) {
	if f.WAL() {
		return sqlitefile.CurrentMark(f.db.Files())
	}
	page1, err := f.readPage(1)
	if err != nil {
		return 0, err
	}
	return sqlitefile.Mark(page1), nil
}

// SetMark durably sets the write version, byte 18 of page 1, which makes the database read-only or writable.
//
// In WAL mode, SetMark commits a transaction to change the page. After that commit, f no longer holds the write
// lock.
func (f *Frozen) SetMark(ctx context.Context, mark byte) error {
	if f.WAL() {
		if err := f.commitMark(ctx, mark); err != nil {
			return fmt.Errorf("mark %s: %w", f.db.path, err)
		}
		return f.db.MarkFile(ctx, mark)
	}
	page1, err := f.readPage(1)
	if err != nil {
		return err
	}
	sqlitefile.SetMark(page1, mark)
	sqlitefile.CountChange(page1)
	if _, err := f.db.main.WriteAt(page1, 0); err != nil {
		return fmt.Errorf("mark %s: %w", f.db.path, err)
	}
	return f.db.main.Sync()
}

// commitMark commits a copy of page 1 with the given write version (byte 18) to the WAL. The commit makes open
// connections reread page 1, so they notice that the database has become read-only or writable.
func (f *Frozen) commitMark(ctx context.Context, mark byte) (err error) {
	w := sqlitefile.NewWriter(f.db.Files())
	if err := w.Acquire(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Release()) }()
	page1 := make([]byte, f.db.pageSize)
	count, err := w.PageCount()
	if err := errors.Join(err, w.ReadPage(1, page1)); err != nil {
		return err
	}
	sqlitefile.SetMark(page1, mark)
	if err = w.Page(1, page1); err == nil {
		_, err = w.Commit(count, false)
	}
	if err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.SyncWAL()
}

// Close releases the lock and closes the file.
func (f *Frozen) Close() error {
	var err error
	if f.lock != nil {
		err = f.lock.Release()
	}
	return errors.Join(err, f.db.Close())
}
