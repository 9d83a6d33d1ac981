package sqlitedb

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// syncFailure remembers a failed fsync of the database's files. Linux marks pages as clean even if it could
// not write them, so a later fsync would succeed although data is missing.
type syncFailure struct {
	sync.Mutex
	// err is the error of the last failed fsync, or nil if no failure is outstanding. If the fsync was for the
	// WAL, [DB.Sync] clears err once the WAL has restarted and a new commit has overwritten it.
	err  error
	main bool // an fsync of the main database file failed; this failure never clears
	// salt is the WAL's salt at the time when the fsync failed, or zero if it is not known yet. A different
	// salt shows that the WAL has restarted since then.
	salt  sqlitefile.Salt
	count atomic.Int64 // of all failures; readable during an fsync
}

// SyncFailures returns how many fsyncs of the database's files have failed since Open.
func (db *DB) SyncFailures() int { return int(db.syncFailure.count.Load()) }

// Sync makes all commits durable in the database's own files.
//
// A failed fsync may have lost data, so the DB remembers it. If the fsync was for the database file, Sync fails
// for the life of the DB. If it was for the WAL, Sync fails until that WAL is overwritten, which happens with
// the first commit after a WAL restart.
func (db *DB) Sync(ctx context.Context) error {
	_, err := db.SyncSince(ctx, Checkpointed{})
	return err
}

// Checkpointed identifies what checkpoints have written to the main file: every earlier WAL, and the first frames of the
// current one. It changes with each checkpoint and each WAL restart. The zero value means unknown.
type Checkpointed struct {
	salt   sqlitefile.Salt
	frames uint32
}

// SyncSince is like [DB.Sync], but skips the main file if no checkpoint has completed since an earlier call. The WAL
// then holds every commit that the disk's main file lacks. The argument is that call's result, or zero. The caller must
// know that only checkpoints have written to the main file in between.
//
// A WAL restart alone would be too late a sign. An application with synchronous=OFF does not fsync its checkpoint, and its
// next commit overwrites the WAL, which holds the only durable copy of those pages.
func (db *DB) SyncSince(ctx context.Context, durable Checkpointed) (Checkpointed, error) {
	db.syncFailure.Lock()
	defer db.syncFailure.Unlock()
	if err := db.checkSyncFailureLocked(ctx); err != nil {
		return Checkpointed{}, fmt.Errorf("sync %s: %w", db.path, err)
	}
	// Sync the WAL before the database file, so that the second fsync covers any frames checkpointed in
	// between.
	if err := db.syncLocked(db.wal); err != nil {
		return Checkpointed{}, err
	}
	// This must follow the WAL's fsync, during which a restart may have discarded frames. It must precede the main
	// file's fsync, which does not cover a later checkpoint.
	now := db.checkpointed()
	if now != (Checkpointed{}) && now == durable {
		return now, nil
	}
	if err := db.syncLocked(db.main); err != nil {
		return Checkpointed{}, err
	}
	return now, nil
}

// checkpointed reads the progress of checkpoints from the wal-index, without a lock. It returns zero if that is not certain.
func (db *DB) checkpointed() Checkpointed {
	before, validBefore := db.index.Header()
	frames := db.index.Backfill()
	after, validAfter := db.index.Header()
	sameWAL := validBefore && validAfter && before.Salt == after.Salt
	// A restart publishes its header before it resets the count. A WAL that was never written has no salt.
	if !sameWAL || frames > before.MaxFrame || before.Salt == (sqlitefile.Salt{}) {
		return Checkpointed{}
	}
	return Checkpointed{salt: before.Salt, frames: frames}
}

// SyncMain fsyncs only the main database file.
func (db *DB) SyncMain() error {
	db.syncFailure.Lock()
	defer db.syncFailure.Unlock()
	return db.syncLocked(db.main)
}

func (db *DB) syncLocked(f *os.File) error {
	err := vdisk.Fdatasync(f)
	if err != nil {
		db.recordSyncFailureLocked(err, f == db.main)
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}

func (db *DB) checkSyncFailureLocked(ctx context.Context) error {
	last := &db.syncFailure
	if last.err == nil {
		return nil
	}
	if last.main {
		return fmt.Errorf("an earlier sync of the database file failed (%w), and the extent of the data loss is unknown; "+
			"rebuild this node's replica on a healthy disk", last.err)
	}
	h, err := db.Header(ctx)
	if err != nil {
		return err
	}
	if last.salt == (sqlitefile.Salt{}) {
		last.salt = h.Salt
	}
	// The failed fsync may have left the WAL incomplete on disk, so return an error until that WAL is
	// overwritten. That requires a WAL restart, which changes the salt, and then a commit, which makes MaxFrame
	// nonzero.
	if h.Salt == last.salt || h.MaxFrame == 0 {
		return fmt.Errorf("an earlier sync of the WAL failed (%w), and the affected frames are not rewritten; "+
			"the error clears with the first commit after a full checkpoint (PRAGMA wal_checkpoint(RESTART))", last.err)
	}
	last.err = nil
	return nil
}

func (db *DB) recordSyncFailureLocked(err error, main bool) {
	last := &db.syncFailure
	last.count.Add(1)
	last.err, last.main, last.salt = err, main || last.err != nil && last.main, sqlitefile.Salt{}
	if h, ok := db.index.Header(); ok {
		last.salt = h.Salt
	}
}

// syncRecorder remembers a failed fsync, so that later calls to [DB.Sync] fail too. Linux reports such a
// failure only once per descriptor.
type syncRecorder struct{ db *DB }

func (r syncRecorder) Record(failed *sqlitefile.SyncError) {
	r.db.syncFailure.Lock()
	defer r.db.syncFailure.Unlock()
	r.db.recordSyncFailureLocked(failed.Err, failed.Main)
}
