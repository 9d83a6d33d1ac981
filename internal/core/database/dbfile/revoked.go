package dbfile

// This file handles a database file that is still at its path, but whose WAL or wal-index is unusable. That
// happens if the -wal or -shm file is removed, truncated or overwritten. It also happens if the database file
// is emptied, which makes SQLite delete the WAL.
//
// The node normally blocks writes by committing a read-only flag to page 1. Connections see that commit only if
// they all share one intact WAL and wal-index, which is no longer the case. So the node instead
//
//  1. invalidates (revokes) the wal-index, which locks out existing and new connections,
//  2. waits until no program is changing the file,
//  3. saves commits that only the old WAL has in the quarantine directory,
//  4. writes the read-only flag directly to the database file, or renames the file if it is not a database,
//  5. unlinks the wal-index, so that clients can connect again.
//
// The file is then compared with the transaction log like any file that was replaced.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A value of this type exists while an open database is unusable because its WAL or wal-index was removed or
// damaged. It keeps SQLite clients locked out until the node has recovered the files.
type unusable struct {
	lockout *sqlitedb.Lockout
	// emptied is set if the database file was truncated to zero bytes, as cp does before overwriting it. The
	// old WAL would corrupt the new content, so that WAL must be deleted.
	emptied bool
	// rescue is set once a single voter has verified the frames of its removed WAL.
	rescue *walRescue
}

// lockOut locks all SQLite clients out of an open database. It invalidates the wal-index, which makes their
// transactions fail. The lockout lasts until this node closes the database.
func (d *Database) lockOut(ctx context.Context) error {
	if d.state.get().Handle == reconcile.LockedOut {
		return nil
	}
	emptied := d.File.Emptied()
	if err := d.replica.Revoke(ctx); err != nil {
		return fmt.Errorf("lock writers out of %s: %w", d.Path, err)
	}
	// Also lock out new connections, which may use a different -shm file.
	lockout, err := d.StaleIndexes.lockOutPath(ctx, d)
	if err != nil {
		return err
	}
	d.unusable = &unusable{lockout: lockout, emptied: emptied}
	d.state.setHandle(reconcile.LockedOut)
	return nil
}

// lockOutAndHold locks clients out of the open files, and of any file that replaces them.
func (d *Database) lockOutAndHold(ctx context.Context) error {
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	return d.holdPath(ctx)
}

// recoverUnusable locks clients out of a database whose WAL or wal-index is unusable, and then closes it.
// Before closing, it tries to save unreplicated commits in the quarantine directory.
//
// It can be retried after an error.
func (d *Database) recoverUnusable(ctx context.Context) error {
	d.warnUnusable()
	if err := d.lockOutAndHold(ctx); err != nil {
		return err
	}
	if err := d.awaitRefilled(ctx, d.unusable.lockout); err != nil {
		return err
	}
	quarantineErr := d.quarantineOpenFiles(ctx)
	if space.Full(quarantineErr) {
		// The disk is too full to save the unreplicated commits. Closing the database could lose them, so leave
		// it open for a retry.
		return quarantineErr
	}
	return d.closeUnusable(ctx, quarantineErr)
}

// closeUnusable is the last step in recovering from an unusable WAL or wal-index. It closes the database and
// then lets SQLite clients connect again.
//
// A non-nil quarantineErr means that unreplicated commits could not be saved. That error is only logged.
func (d *Database) closeUnusable(ctx context.Context, quarantineErr error) (err error) {
	u := d.unusable
	d.unusable = nil
	d.state.setHandle(reconcile.Open)
	defer func() { err = errors.Join(err, u.lockout.Close()) }()
	if quarantineErr != nil {
		d.warnNotQuarantined(quarantineErr)
	}
	if u.emptied || !d.File.OwnsWALPath() {
		err = d.File.RemoveOwnWAL()
	}
	if err := errors.Join(err, d.replica.Suspect(), d.Close(ctx)); err != nil {
		return fmt.Errorf("close %s, whose WAL is unusable: %w", d.Path, err)
	}
	return d.endLockout(u.lockout)
}

// resetUnusable discards the wal-index of a closed database that fails [Database.checkClosed]. If the index refers
// to a deleted WAL, that WAL's unreplicated commits are lost.
func (d *Database) resetUnusable(ctx context.Context) (err error) {
	d.Logger.Warn("the database's files are unusable: clients are locked out and must reconnect; "+
		"commits in a WAL that was removed cannot be quarantined", "database", d.Name, "path", d.Path, "reason", d.checkClosed())
	lockout, err := d.StaleIndexes.lockOutPath(ctx, d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lockout.Close()) }()
	if err := d.awaitRefilled(ctx, lockout); err != nil {
		return err
	}
	if d.matchesRecord() {
		if err := apply.RecordOpen(d.AppliedPath(), d.Path); err != nil {
			return err
		}
	}
	return d.endLockout(lockout)
}

// awaitRefilled gives a command such as cp time to finish overwriting the database file. Such a command empties
// the file first, so an empty file suggests that the copy is still running. The wait has a time limit.
func (d *Database) awaitRefilled(ctx context.Context, lockout *sqlitedb.Lockout) error {
	began := time.Now()
	refilled := func() bool { return !lockout.AtPath() || !d.emptied() || time.Since(began) >= replaceTimeout }
	if err := d.pollPath(ctx, refilled); err != nil {
		return err
	}
	return d.AwaitReplacement(ctx)
}

// endLockout lets SQLite clients connect again. lsnode had locked them out by invalidating the wal-index, so
// endLockout removes that index. This node must not have the database open.
//
// First, endLockout checks the file at the database's path:
//   - If the file is not a database, endLockout renames it.
//   - If it is this node's own database file, endLockout marks it read-only, so that returning clients cannot
//     write. The caller must already have recorded the file as possibly modified, so that its content is not
//     trusted later.
func (d *Database) endLockout(lockout *sqlitedb.Lockout) error {
	if lockout.AtPath() {
		header, err := lockout.Header()
		switch {
		case errors.Is(err, sqlitefile.ErrNotDatabase):
			err = d.moveAside() // a program that is still writing the file continues under the new name
		case err == nil && header.ReadVersion == sqlitefile.MarkWAL && d.matchesRecord():
			err = lockout.Mark()
		}
		if err != nil {
			return err
		}
	}
	if err := lockout.RemoveIndex(); err != nil {
		return fmt.Errorf("remove the revoked wal-index of %s: %w", d.Path, err)
	}
	// Tell the guard that the database is no longer writable. That watchdog process takes the write lock of
	// each writable database when the lease expires. If it found this node holding the lock, it could kill the
	// node as hung.
	return d.Guard.Closed(d.Name)
}

// readMark returns the byte of the database header that marks a file as read-only, taking the WAL into account.
//
// If the read fails, lsnode cannot tell whether applications can write. To be safe, readMark then locks all
// clients out, provided that the database is replicated. The error then wraps [sqlitefile.ErrRevoked].
func (d *Database) readMark(ctx context.Context) (byte, error) {
	mark, err := d.replica.Mark()
	if errors.Is(err, sqlitefile.ErrTornIndex) && !d.replica.Fenced() && d.File.Recover(ctx) == nil {
		mark, err = d.replica.Mark()
	}
	if err == nil || ctx.Err() != nil || !d.History.exists() {
		return mark, err
	}
	if rerr := d.replica.Revoke(ctx); rerr != nil {
		return 0, errors.Join(err, rerr)
	}
	return 0, fmt.Errorf("%w; %w", err, sqlitefile.ErrRevoked)
}
