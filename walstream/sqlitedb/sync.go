package sqlitedb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unsynced is a sync of the database's files that has failed. Linux takes pages for clean that it
// could not write, so that the next sync succeeds without them.
type unsynced struct {
	sync.Mutex
	err  error           // nil: none has failed
	main bool            // it was that of the database file
	salt sqlitefile.Salt // of the WAL then; zero: not known yet
}

// Sync makes everything that is committed durable in the database's own files. Once that has
// failed, by whomever it was tried with this DB, it fails until the WAL has begun anew: by then a
// checkpoint has written everything again, to the database file. If it was the sync of that, nothing
// tells what is missing there, and Sync fails for good.
func (db *DB) Sync(ctx context.Context) error {
	db.unsynced.Lock()
	defer db.unsynced.Unlock()
	if err := db.stillUnsyncedLocked(ctx); err != nil {
		return fmt.Errorf("sync %s: %w", db.path, err)
	}
	// The WAL first: what a checkpoint has copied out of it since is in the file.
	if err := db.syncLocked(db.wal); err != nil {
		return err
	}
	return db.syncLocked(db.main)
}

// SyncMain makes the database file alone durable.
func (db *DB) SyncMain() error {
	db.unsynced.Lock()
	defer db.unsynced.Unlock()
	return db.syncLocked(db.main)
}

func (db *DB) syncLocked(f *os.File) error {
	err := unix.Fdatasync(int(f.Fd()))
	if err != nil {
		db.failedLocked(err, f == db.main)
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}

func (db *DB) stillUnsyncedLocked(ctx context.Context) error {
	last := &db.unsynced
	if last.err == nil {
		return nil
	}
	if last.main {
		return fmt.Errorf("the disk has failed to write the database file before, and what is missing there is not known: "+
			"have this node's copy made anew, on a sound disk: %w", last.err)
	}
	h, err := db.Header(ctx)
	if err != nil {
		return err
	}
	if last.salt == (sqlitefile.Salt{}) {
		last.salt = h.Salt
	}
	if h.Salt == last.salt || h.MaxFrame == 0 { // without a frame the old ones are still there
		return fmt.Errorf("the disk has failed to write the WAL before, and what is missing there is not written again: "+
			"this passes with the next commit after a checkpoint of everything (PRAGMA wal_checkpoint(RESTART)): %w", last.err)
	}
	last.err = nil
	return nil
}

func (db *DB) failedLocked(err error, main bool) {
	last := &db.unsynced
	last.err, last.main, last.salt = err, main || last.err != nil && last.main, sqlitefile.Salt{}
	if h, ok := db.index.Header(); ok {
		last.salt = h.Salt
	}
}

// noteSync takes what a checkpoint has returned: its syncs are of the same open files, and the
// kernel tells of a failure once.
func (db *DB) noteSync(err error) {
	if failed, ok := errors.AsType[*sqlitefile.SyncError](err); ok {
		db.unsynced.Lock()
		defer db.unsynced.Unlock()
		db.failedLocked(failed.Err, failed.Main)
	}
}
