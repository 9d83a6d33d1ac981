package sqlitedb

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// convertPoll is how often convert looks for a gap between the application's transactions.
	convertPoll = time.Millisecond
	// convertPatience is how long convert waits for such a gap before it blocks new transactions.
	convertPatience = 500 * time.Millisecond
)

// convert switches a database with a rollback journal to WAL mode.
//
// SQLite would hold the write lock while it waits for the readers. A reader that then starts to write gets "database is
// locked" regardless of its busy timeout, because SQLite sees a deadlock. convert instead takes all locks in one step,
// at a moment when no transaction is open. If transactions always overlap, it creates that moment; see blockReaders.
func (db *DB) convert(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, convertPatience+db.busyTimeout)
	defer cancel()
	defer func() {
		err = errors.Join(err, sqlitefile.Unlock(db.main, pendingByte, sharedFirst+sharedSize-pendingByte))
	}()
	for began := time.Now(); ; {
		locked, err := sqlitefile.TryLockMain(db.main)
		if err != nil {
			return err
		}
		var head [sqlitefile.DBHeaderSize]byte
		n, _ := db.main.ReadAt(head[:], 0) // a failed read does not parse
		if h, err := sqlitefile.ParseDBHeader(head[:n]); err == nil && h.ReadVersion == sqlitefile.MarkWAL {
			return nil // The application has switched meanwhile, and keeps its lock until it closes the file.
		}
		if locked {
			return db.convertLocked()
		}
		if time.Since(began) >= convertPatience {
			if err := db.blockReaders(); err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, convertPoll) {
			return errors.New("another process is using it: database is locked")
		}
	}
}

// blockReaders takes the pending lock, which makes new transactions wait in their busy handlers. An open transaction
// can still start to write. It then needs that lock to commit, so blockReaders releases the lock while there is a writer.
func (db *DB) blockReaders() error {
	_, writing, err := sqlitefile.Holder(db.main, reservedByte)
	if err != nil {
		return err
	}
	if writing {
		return sqlitefile.Unlock(db.main, pendingByte, 1)
	}
	_, err = sqlitefile.TryLock(db.main, pendingByte, 1, true)
	return err
}

// convertLocked switches to WAL mode while db.main holds all locks. They would block an ordinary connection, so it
// uses one that takes no locks. Without shared memory, SQLite allows WAL mode only in exclusive locking mode.
func (db *DB) convertLocked() (err error) {
	if !db.AtPath() {
		return errors.New("the file has been replaced")
	}
	dsn := (&url.URL{Scheme: "file", OmitHost: true, Path: db.realPath}).String()
	dc, err := (&sqlite3.SQLiteDriver{}).Open(dsn + "?mode=rw&vfs=unix-none&_locking_mode=EXCLUSIVE")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dc.Close()) }()
	mode, err := (&Conn{c: dc.(*sqlite3.SQLiteConn)}).queryText("PRAGMA journal_mode=WAL")
	if err == nil && mode != "wal" {
		return fmt.Errorf("SQLite left it in journal mode %s", mode)
	}
	return err
}
