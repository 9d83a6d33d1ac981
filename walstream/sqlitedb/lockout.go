package sqlitedb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// ErrEmptied is wrapped by errors about an open database whose file was truncated, typically by a program that is
// about to overwrite it.
var ErrEmptied = errors.New("the database file was emptied")

// Check reports damage that makes the open database unusable for SQLite clients. It takes no lock. Apart from
// errors in reading the WAL, it returns:
//   - [ErrEmptied] if the database file was truncated to less than 512 bytes, the smallest page size.
//   - [sqlitefile.ErrWALDiffers] if the WAL does not match the wal-index.
//   - [sqlitefile.ErrRevoked] if the wal-index was disabled on purpose, to lock clients out.
func (db *DB) Check() error {
	if db.Emptied() {
		return ErrEmptied
	}
	return sqlitefile.CheckWAL(db.wal, db.index)
}

// Emptied reports whether the open database file is shorter than the smallest possible page, 512 bytes.
func (db *DB) Emptied() bool {
	st, err := db.main.Stat()
	return err == nil && st.Size() < sqlitefile.MinPageSize
}

// AtPath reports whether the path still leads to the open database file, regardless of -wal and -shm.
func (db *DB) AtPath() bool {
	same, err := sameFile(db.path, db.main)
	return same && err == nil
}

// RemoveOwnWAL unlinks the -wal that this DB has open, if it is still at its path. The -shm stays.
func (db *DB) RemoveOwnWAL() error { return removeOpen(db.walPath(), db.wal) }

// Lockout keeps SQLite writers away from a file without opening it as a database, so it works whatever the
// file, its -wal and its -shm contain. To block clients in WAL mode, it makes the wal-index unusable (see
// [sqlitefile.RevokeIndex]) and prevents SQLite from resetting the index. To block commits in other journal
// modes, it holds a read lock on the file. A Lockout is not safe for concurrent use.
type Lockout struct {
	files *DB // a partly opened DB: only the database file, the -shm file and its mapping
}

// LockOut locks writers out of the file at path until [Lockout.Close]. It creates the -shm file if there is
// none. In WAL mode, it waits for an open write transaction until ctx ends. Set the shared argument if the
// application uses the database in this process; see [Options.Shared].
func LockOut(ctx context.Context, path string, shared bool) (*Lockout, error) {
	db := &DB{path: path, shared: shared}
	if err := db.lockOut(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("lock writers out of %s: %w", path, err), db.Close())
	}
	return &Lockout{files: db}, nil
}

func (db *DB) lockOut(ctx context.Context) (err error) {
	if db.realPath, err = filepath.EvalSymlinks(db.path); err != nil {
		return err
	}
	if db.main, err = db.openFile(db.realPath); err != nil {
		return err
	}
	if err := sqlitefile.Lock(ctx, db.main, sharedFirst, sharedSize, false); err != nil {
		return err
	}
	if err := db.createIndex(); err != nil {
		return err
	}
	if err := db.openIndex(); err != nil {
		return err
	}
	if err := sqlitefile.Lock(ctx, db.shm, sqlitefile.LockDMS, 1, false); err != nil {
		return err
	}
	if db.index.Revoked() {
		return nil
	}
	if err := sqlitefile.Lock(ctx, db.shm, sqlitefile.LockWrite, 1, true); err != nil {
		return err
	}
	if err := sqlitefile.RevokeIndex(db.shm, db.index); err != nil {
		return nil // the write lock stays held instead, for example on a full disk
	}
	return sqlitefile.Unlock(db.shm, sqlitefile.LockWrite, 1)
}

// createIndex creates a missing -shm file with the owner and mode of the database file, as SQLite does.
func (db *DB) createIndex() error {
	like, err := db.main.Stat()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(db.shmPath(), os.O_RDWR|os.O_CREATE|os.O_EXCL|unix.O_CLOEXEC, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(durable.TakeOver(f, like), db.closeFile(f))
}

// openIndex opens and maps the -shm file without locking it.
func (db *DB) openIndex() (err error) {
	if db.shm, err = db.openFile(db.shmPath()); err == nil {
		db.index, err = sqlitefile.MapIndex(db.shm)
	}
	return err
}

// AtPath reports whether the path still leads to the locked database file.
func (l *Lockout) AtPath() bool { return l.files.AtPath() }

// Effective reports whether l would block a writer that opens the database now. It returns false if the locked
// database file or its -shm file is no longer at its path.
func (l *Lockout) Effective() bool {
	same, err := sameFile(l.files.shmPath(), l.files.shm)
	return same && err == nil && l.AtPath()
}

// Header parses the header of the locked file. An error wraps [sqlitefile.ErrNotDatabase] if the file is empty or is
// not a database.
func (l *Lockout) Header() (sqlitefile.DBHeader, error) {
	var b [sqlitefile.DBHeaderSize]byte
	n, err := unix.Pread(int(l.files.main.Fd()), b[:], 0)
	if err != nil {
		return sqlitefile.DBHeader{}, fmt.Errorf("read header of %s: %w", l.files.path, err)
	}
	return sqlitefile.ParseDBHeader(b[:n])
}

// Mark durably sets the read-only flag in the header of the database file, bypassing the WAL. If the file is
// not in WAL mode yet, Mark converts it too, because SQLite cannot change the journal mode of a read-only file.
// The error wraps [sqlitefile.ErrNotDatabase] if the file is not recognizable as a database.
func (l *Lockout) Mark() error {
	h, err := l.Header()
	if err == nil && h.ReadVersion < sqlitefile.MarkWAL {
		err = l.convertMarked(h.PageSize)
	} else if err == nil {
		err = sqlitefile.WriteMark(l.files.main, sqlitefile.MarkFenced)
	}
	if err = errors.Join(err, l.files.main.Sync()); err != nil {
		return fmt.Errorf("mark %s: %w", l.files.path, err)
	}
	return nil
}

// convertMarked switches the database to WAL mode and marks it as read-only. It does both by editing the header
// in page 1 directly.
func (l *Lockout) convertMarked(pageSize uint32) error {
	page1 := make([]byte, pageSize)
	if _, err := l.files.main.ReadAt(page1, 0); err == io.EOF {
		return sqlitefile.ErrNotDatabase
	} else if err != nil {
		return err
	}
	_, version, _ := sqlite3.Version()
	sqlitefile.ConvertToWAL(page1, uint32(version))
	sqlitefile.SetMark(page1, sqlitefile.MarkFenced)
	_, err := l.files.main.WriteAt(page1, 0)
	return err
}

// RemoveIndex deletes the -shm file, which the Lockout made unusable to keep SQLite clients out. New
// connections create a fresh -shm file and can use the database again. Existing connections keep the unusable
// one and stay locked out.
func (l *Lockout) RemoveIndex() error { return removeOpen(l.files.shmPath(), l.files.shm) }

// Close releases all locks and closes the files. The caller must first close its own SQLite connections to the
// database, because closing the files would drop their POSIX locks.
func (l *Lockout) Close() error { return l.files.Close() }

// CheckIndex checks that a database's WAL matches its wal-index, like [sqlitefile.CheckWAL]. Use it for a
// database that no [DB] has open. The boolean argument has the meaning of [Options.Shared].
//
// If no process has the wal-index in use, the check is skipped, because SQLite will rebuild the index anyway.
// It is also skipped if the files cannot be opened, which [Open] reports later. A missing WAL counts as an
// empty one.
func CheckIndex(path string, shared bool) error {
	db := &DB{path: path, shared: shared}
	defer db.Close() // nothing is written, so a close error does not matter
	var err error
	if db.realPath, err = filepath.EvalSymlinks(path); err != nil || db.openIndex() != nil {
		return nil
	}
	if _, used, err := sqlitefile.Holder(db.shm, sqlitefile.LockDMS); err != nil || !used {
		return err
	}
	if db.wal, err = db.openFile(db.walPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return sqlitefile.CheckWAL(db.wal, db.index)
}
