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

// replacement is the state that a current or former primary uses to lock writers out of a new file at its
// database's path.
type replacement struct {
	// lockout keeps clients out of the file that has replaced the open database. It is nil until such a file
	// appears. A placeholder (an empty read-only database) needs no lockout.
	lockout *sqlitedb.Lockout
}

// holdPath protects the database's path in case another program replaces the file: writers are locked out of
// the new file until the database is closed. It has an effect only on a current or former primary whose
// database has a log.
func (d *Database) holdPath(ctx context.Context) error {
	if d.replacement == nil && (d.wasPrimary.Load() || d.writable.Load()) && !d.TXLog.Last(d.Name).IsZero() {
		d.replacement = new(replacement)
	}
	return d.renewHold(ctx)
}

// renewHold checks whether a new file has appeared at the open database's path, and locks writers out of that
// file. If the path has no file, it creates an empty read-only database there. It does nothing until
// [Database.holdPath] has started this protection.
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

// releasePath stops locking writers out of a new file at the database's path, which [Database.holdPath]
// started. If that file is a database and is still there, releasePath first records it as possibly modified by
// applications, and makes it read-only. The old file must already be closed, because the new file's record
// overwrites the old file's.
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
		// Writers are not locked out of the replacement file yet, which a later poll retries. Continue, so that at
		// least the replaced file becomes read-only.
	} else if err != nil {
		d.Logger.Warn("the file that replaced the database is not fenced yet", "database", d.Name, "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if err := d.Replica.Fence(ctx); err != nil && ctx.Err() != nil {
		return fmt.Errorf("fence the replaced file of database %s: %w", d.Name, err)
	}
	// Ignore a fencing error other than a timeout: the caller's next step, FenceReplaced, tries again to make
	// the file read-only.
	return nil
}
