package sqlitedb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Offsets of SQLite's POSIX locks in a database file. A connection to a WAL database holds a read lock on the
// shared range from its first read until it closes.
const (
	pendingByte = 0x40000000
	sharedFirst = pendingByte + 2
	sharedSize  = 510
)

func (db *DB) refuse(reason Reason, err error) error {
	return &Refusal{Path: db.path, Reason: reason, Err: err}
}

// openMain checks that the path is a regular file, opens it, and reads its header.
func (db *DB) openMain() error {
	st, err := os.Stat(db.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return db.refuse(NotFound, nil)
	case errors.Is(err, fs.ErrPermission):
		return db.refuse(NoAccess, err)
	case err != nil:
		return fmt.Errorf("open database: %w", err)
	case st.IsDir():
		return db.refuse(NotRegular, errDirectory)
	case !st.Mode().IsRegular():
		return db.refuse(NotRegular, nil)
	}
	if db.realPath, err = filepath.EvalSymlinks(db.path); err == nil {
		db.realPath, err = filepath.Abs(db.realPath)
	}
	if err != nil {
		return fmt.Errorf("open database %s: %w", db.path, err)
	}
	if db.main, err = db.openFile(db.realPath); err != nil {
		return db.refuseAccess(err)
	}
	if db.identity, err = Identify(db.main); err != nil {
		return err
	}
	return db.readHeader(st.Size())
}

// readHeader reads the page size from the file header. If the file is not a usable database, it returns a
// Refusal with the reason.
func (db *DB) readHeader(size int64) error {
	var head [sqlitefile.MinPageSize]byte
	n, err := db.main.ReadAt(head[:], 0)
	switch {
	case err != nil && err != io.EOF:
		return fmt.Errorf("read header of %s: %w", db.path, err)
	case n == 0:
		return db.refuse(Empty, nil)
	}
	h, err := sqlitefile.ParseDBHeader(head[:n])
	switch {
	case err != nil && size%sqlitefile.MinPageSize == 0 && looksRandom(head[:n]):
		return db.refuse(Encrypted, errors.New("its first bytes look random"))
	case err != nil:
		return db.refuse(NotDatabase, err)
	case h.ReadVersion > sqlitefile.MarkWAL:
		return db.refuse(TooNew, fmt.Errorf("its read version is %d", h.ReadVersion))
	}
	db.pageSize = h.PageSize
	db.foundInWALMode = h.ReadVersion == sqlitefile.MarkWAL
	return nil
}

// clearStrayMark removes the fence mark from a file in rollback mode, which SQLite could otherwise never convert. A
// file gets that mark if it is copied over a database that is being fenced. The placeholder keeps its mark.
func (db *DB) clearStrayMark() error {
	const rollback = 1
	page := make([]byte, sqlitefile.MinPageSize)
	n, _ := db.main.ReadAt(page, 0) // a failed read does not parse
	h, err := sqlitefile.ParseDBHeader(page[:n])
	if err != nil || h.WriteVersion != sqlitefile.MarkFenced || h.ReadVersion != rollback ||
		bytes.Equal(page, sqlitefile.ReadonlyPage()) {
		return nil
	}
	// If a WAL exists, SQLite uses it regardless of the header.
	if st, err := os.Stat(db.walPath()); err == nil && st.Size() > 0 {
		return nil
	}
	if err := sqlitefile.WriteMark(db.main, rollback); err != nil {
		return db.refuse(NoWAL, err)
	}
	return nil
}

// openSQLite ensures that the database is in WAL mode, converting it if convert is set, and that its -wal
// and -shm files exist.
func (db *DB) openSQLite(ctx context.Context, c *Conn, convert bool) error {
	// Make SQLite read the file before asking for its journal mode. In WAL mode, the read also creates missing
	// -wal and -shm files.
	if err := c.Exec("PRAGMA schema_version"); err != nil {
		return db.refuseSQLite(err)
	}
	mode, err := c.queryText("PRAGMA journal_mode")
	if err != nil {
		return db.refuseSQLite(err)
	}
	if mode == "wal" {
		return nil
	}
	if !convert {
		return db.refuse(NotWAL, fmt.Errorf("its journal mode is %s", mode))
	}
	if err := db.convert(ctx); err != nil {
		return db.refuse(NoWAL, fmt.Errorf("leave journal mode %s: %w", mode, err))
	}
	return db.openSQLite(ctx, c, false)
}

// openWAL opens the -wal and -shm files, which exist as long as the connection c is open. It also takes the
// locks that prevent other connections from deleting those files or reinitializing the -shm file.
func (db *DB) openWAL(c *Conn) error {
	if err := db.openWALFiles(); err != nil {
		return err
	}
	if err := db.lockIndex(); err != nil {
		return err
	}
	if _, ok := db.index.Header(); !ok {
		return c.Exec("PRAGMA schema_version")
	}
	return nil
}

// openWALFiles opens the existing -wal and -shm files. It first takes SQLite's SHARED lock on the database file, which
// keeps other connections from deleting them.
func (db *DB) openWALFiles() error {
	ok, err := sqlitefile.TryLock(db.main, sharedFirst, sharedSize, false)
	if err != nil || !ok {
		return db.refuse(Exclusive, err)
	}
	if db.wal, err = db.openFile(db.walPath()); err != nil {
		return db.refuseAccess(err)
	}
	if db.shm, err = db.openFile(db.shmPath()); err != nil {
		return db.refuseAccess(err)
	}
	return nil
}

// lockIndex keeps other connections from reinitializing the wal-index, and maps it.
func (db *DB) lockIndex() error {
	ok, err := sqlitefile.TryLock(db.shm, sqlitefile.LockDMS, 1, false)
	if err != nil || !ok {
		return db.refuse(Exclusive, err)
	}
	db.index, err = sqlitefile.MapIndex(db.shm)
	return err
}

func (db *DB) refuseAccess(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return db.refuse(NoAccess, err)
	}
	return fmt.Errorf("open database %s: %w", db.path, err)
}

// refuseSQLite converts an SQLite error from opening the file into a Refusal. Other errors are only
// wrapped.
func (db *DB) refuseSQLite(err error) error {
	switch sqliteCode(err) {
	case sqlite3.ErrBusy, sqlite3.ErrLocked:
		pid, held, herr := sqlitefile.Holder(db.main, sharedFirst)
		if herr == nil && held {
			err = fmt.Errorf("locked by process %d: %w", pid, err)
		}
		return db.refuse(Exclusive, err)
	case sqlite3.ErrNotADB:
		return db.refuse(Encrypted, err)
	case sqlite3.ErrCorrupt:
		return db.refuse(Malformed, err)
	case sqlite3.ErrPerm, sqlite3.ErrReadonly, sqlite3.ErrCantOpen, sqlite3.ErrAuth:
		return db.refuse(NoAccess, err)
	case 0:
		return fmt.Errorf("open database %s: %w", db.path, err)
	}
	return db.refuse(Unreadable, err)
}

// looksRandom reports whether b, the first 512 bytes of a file, looks encrypted. It counts the distinct byte
// values: 512 random bytes have about 221, and ASCII text has fewer than 100.
func looksRandom(b []byte) bool {
	var seen [256]bool
	n := 0
	for _, v := range b {
		if !seen[v] {
			seen[v] = true
			n++
		}
	}
	return len(b) == sqlitefile.MinPageSize && n >= 160
}
