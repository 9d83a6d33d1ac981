package dbfile

// This file handles a database file that is still at its path while its WAL or wal-index is unusable: the -wal or -shm
// was removed, truncated or overwritten, or the file was emptied, which makes SQLite delete the WAL. The read-only mark
// does not reach every connection then, so the node
//
//  1. revokes the wal-index, which locks out existing and new connections,
//  2. waits until no program is changing the file,
//  3. quarantines commits that only the old WAL has,
//  4. marks the file itself and unlinks the index, or renames the file if it is not a database.
//
// The file is then compared with the log like any file that was replaced.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// unusable is the state of an open database whose clients are locked out because its WAL or wal-index is
// unusable. It exists until the database is closed.
type unusable struct {
	lockout *sqlitedb.Lockout
	emptied bool // The file was found empty, so the old WAL must not be used with whatever is copied into it next.
	// Set if this node is the only voter. It then keeps all logged commits, so only commits that the log lacks
	// need quarantine.
	sole bool
}

// lockOut locks all clients out of an open database by making its wal-index unusable (revoking it). The
// lockout lasts until the database is closed.
func (d *Database) lockOut(ctx context.Context) error {
	if d.unusable != nil {
		return nil
	}
	emptied := d.File.Emptied()
	if err := d.Replica.Revoke(ctx); err != nil {
		return fmt.Errorf("lock writers out of %s: %w", d.Path, err)
	}
	// Also lock out new connections, which may use a different -shm file.
	lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded)
	if err != nil {
		return err
	}
	d.unusable = &unusable{lockout: lockout, emptied: emptied}
	return nil
}

// needsLockout reports whether the open file is still at its path while its WAL or wal-index has become
// unusable. It is false if the database is closed or has no log.
func (d *Database) needsLockout() bool {
	return d.IsOpen() && d.File.AtPath() && !d.TXLog.Last(d.Name).IsZero() && d.checkPath() != nil
}

// recoverUnusable handles an open database whose WAL or wal-index is unusable. It locks clients out, waits
// until the files stop changing, quarantines commits that other nodes may lack, and closes the database. It
// can be retried after an error.
func (d *Database) recoverUnusable(ctx context.Context) error {
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	if err := d.holdPath(ctx); err != nil {
		return err
	}
	if err := d.awaitRefilled(ctx, d.unusable.lockout); err != nil {
		return err
	}
	quarantineErr := d.quarantineOpenFiles(ctx)
	if errors.Is(quarantineErr, unix.ENOSPC) {
		return quarantineErr // The disk is full. Stay open for a retry, because only the open files have these commits.
	}
	return d.closeUnusable(ctx, quarantineErr)
}

// closeUnusable closes a database whose clients are locked out, and ends the lockout. It logs
// quarantineErr, the error from quarantining the database's commits, if that is not nil.
func (d *Database) closeUnusable(ctx context.Context, quarantineErr error) (err error) {
	u := d.unusable
	d.unusable = nil
	defer func() { err = errors.Join(err, u.lockout.Close()) }()
	if quarantineErr != nil {
		d.warnNotQuarantined(quarantineErr)
	}
	if u.emptied || !d.File.AtPath() {
		err = d.File.RemoveOwnWAL()
	}
	if err := errors.Join(err, d.Replica.Suspect(), d.Close(ctx)); err != nil {
		return fmt.Errorf("close %s, whose WAL is unusable: %w", d.Path, err)
	}
	return d.endLockout(u.lockout)
}

// resetUnusable recovers a closed database whose WAL or wal-index is unusable, for example because the guard
// process invalidated the index to lock writers out. Commits in a removed WAL cannot be quarantined here,
// because this process does not have that WAL open.
func (d *Database) resetUnusable(ctx context.Context) (err error) {
	if d.IsOpen() || d.TXLog.Last(d.Name).IsZero() || d.Missing() && !d.emptied() {
		return nil
	}
	reason := sqlitedb.CheckIndex(d.Path, d.Embedded)
	if reason == nil && d.emptied() && d.matchesRecord() {
		reason = sqlitedb.ErrEmptied
	}
	if reason == nil {
		return nil
	}
	d.Logger.Warn("the database's files are unusable: clients are locked out and must reconnect; "+
		"commits in a WAL that was removed cannot be quarantined", "database", d.Name, "path", d.Path, "reason", reason)
	lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded)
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

// emptied reports whether the path leads to an empty file.
func (d *Database) emptied() bool {
	st, err := os.Stat(d.Path)
	return err == nil && st.Mode().IsRegular() && st.Size() == 0
}

// awaitRefilled waits up to replaceTimeout for another program to write to an empty database file, and then
// waits until the files stop changing.
func (d *Database) awaitRefilled(ctx context.Context, lockout *sqlitedb.Lockout) error {
	began := time.Now()
	refilled := func() bool { return !lockout.AtPath() || !d.emptied() || time.Since(began) >= replaceTimeout }
	if err := d.pollPath(ctx, refilled); err != nil {
		return err
	}
	return d.AwaitReplacement(ctx)
}

// endLockout lets clients open the database again, by unlinking the wal-index that was made unusable.
// Before that, it renames the file if it is not a database, or fences a WAL-mode file that the state record
// refers to. Any other file stays unfenced until [Database.markDirty] has handled it.
//
// The database must be closed. If the state record refers to this file, it must say that applications may
// have written to it.
func (d *Database) endLockout(lockout *sqlitedb.Lockout) error {
	if lockout.AtPath() {
		header, err := lockout.Header()
		switch {
		case errors.Is(err, sqlitefile.ErrNotDatabase):
			err = d.MoveAside() // a program that is still writing the file continues under the new name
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
	// Tell the guard process that the database is no longer writable. Otherwise, when this node next holds the
	// write lock, the guard would conclude that the node hangs.
	return d.Guard.Closed(d.Name)
}

// readMark returns the fence mark byte of page 1 as clients see it. If the byte is unreadable even after
// SQLite has recovered the wal-index, and the database has a log, readMark revokes the index and returns an
// error that wraps [sqlitefile.ErrRevoked].
func (d *Database) readMark(ctx context.Context) (byte, error) {
	mark, err := d.Replica.Mark()
	if errors.Is(err, sqlitefile.ErrTornIndex) && !d.Replica.Fenced() && d.File.Recover(ctx) == nil {
		mark, err = d.Replica.Mark()
	}
	if err == nil || ctx.Err() != nil || d.TXLog.Last(d.Name).IsZero() {
		return mark, err
	}
	if rerr := d.Replica.Revoke(ctx); rerr != nil {
		return 0, errors.Join(err, rerr)
	}
	return 0, fmt.Errorf("%w; %w", err, sqlitefile.ErrRevoked)
}
