package dbfile

// The code below blocks writes after another program has replaced a primary's database file. The read-only flag
// in the old file's header does not affect connections that open the new file. The node cannot open the new
// file as a database yet, because the program may still be copying the file or its WAL. So the node locks
// clients out of any file at the path until the copying ends, and then sets the read-only flag in the final
// file.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// replacement blocks writes to a file that another program has put in place of the database, such as a restored
// backup. A current or former primary needs it, because commits to that file would not be replicated.
type replacement struct {
	// lockout keeps SQLite clients out of a file that another program has put in place of the database. It is
	// nil until such a file appears. It also stays nil for the empty read-only database that lsnode creates to
	// reserve the path.
	lockout *sqlitedb.Lockout
}

// holdPath starts blocking writes to any file that another program puts in place of the open database, because
// such writes would not be replicated. The block lasts until the database is closed. holdPath has an effect
// only on a current or former primary, and only after replication of the database has started.
func (d *Database) holdPath(ctx context.Context) error {
	if d.replacement == nil && (d.wasPrimary.Load() || d.writable.Load()) && !d.TXLog.Last(d.Name).IsZero() {
		d.replacement = new(replacement)
	}
	return d.renewHold(ctx)
}

// renewHold blocks writes to a file that another program has put in place of the open database. If the database
// file was only removed, renewHold creates an empty read-only database at the path. It does nothing unless
// [Database.holdPath] has enabled it.
func (d *Database) renewHold(ctx context.Context) error {
	r := d.replacement
	if r == nil || r.lockout != nil && r.lockout.Effective() || d.File.AtPath() {
		return nil
	}
	if old := r.lockout; old != nil {
		r.lockout = nil
		if err := errors.Join(old.RemoveIndex(), old.Close()); err != nil {
			return err
		}
	}
	d.RemoveStaleWAL()
	st, err := os.Stat(d.Path)
	if errors.Is(err, fs.ErrNotExist) {
		// Ignore ErrNotExist, which means that the database's directory no longer exists.
		return ignore(apply.CreatePlaceholder(d.Path, d.Create.DefaultMode), fs.ErrNotExist)
	}
	if err != nil || !st.Mode().IsRegular() || apply.IsPlaceholder(d.Path) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if r.lockout, err = sqlitedb.LockOut(ctx, d.Path, d.Embedded); err != nil {
		return ignore(err, fs.ErrNotExist) // If the file has vanished again, the next call handles that.
	}
	// Also set the read-only flag in the file's header, because the locks that keep writers out end if this
	// process dies.
	return ignore(r.lockout.Mark(), sqlitefile.ErrNotDatabase)
}

// releasePath lets clients back into a file that another program has put in place of the database. If that file
// is a valid database, releasePath first makes it read-only and notes on disk that applications may have
// modified it.
//
// The old database file must already be closed, because the note overwrites this node's metadata about the old
// file.
func (d *Database) releasePath() error {
	r := d.replacement
	if d.replacement = nil; r == nil || r.lockout == nil {
		return nil
	}
	var err error
	if _, invalid := r.lockout.Header(); invalid == nil && r.lockout.AtPath() {
		err = errors.Join(apply.RecordOpen(d.AppliedPath(), d.Path), r.lockout.Mark())
	}
	return errors.Join(err, d.endLockout(r.lockout), r.lockout.Close())
}

// fenceDisplaced blocks writes to both the open database file and the new file that has replaced it at its
// path. It returns an error if a write transaction on the open file does not end in time. The caller must then
// keep the database open and retry, because the old file is no longer reachable by its path.
func (d *Database) fenceDisplaced(ctx context.Context) error {
	if err := d.holdPath(ctx); err != nil && ctx.Err() != nil || d.replacement == nil {
		return err
		// Writes to the new file at the database's path could not be blocked. That is retried later. Continue,
		// so that at least the old file becomes read-only.
	} else if err != nil {
		d.Logger.Warn("the file that replaced the database is not fenced yet", "database", d.Name, "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if err := d.Replica.Fence(ctx); err != nil && ctx.Err() != nil {
		return fmt.Errorf("fence the replaced file of database %s: %w", d.Name, err)
	}
	// A timeout above means that an application is still writing to the old file, so the caller must keep the
	// file open. Other errors can be ignored, because the caller's next step tries again to block writes.
	return nil
}
