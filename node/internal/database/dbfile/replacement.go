package dbfile

// This file keeps applications out of a file that has taken the path of a primary's database. The mark in the old file
// does not reach connections that open the path again, and the new file cannot be opened while another program may
// still be putting it, or its WAL, in place. So the node locks out whatever is at the path until the path is quiescent,
// and then marks it.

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

// replacement is set while the node holds the path of a former primary's open database.
type replacement struct {
	lockout *sqlitedb.Lockout // nil while the path has the open file, a placeholder or nothing
}

// holdPath starts to keep writers out of any other file at the path, if this node was primary until now. The hold lasts
// until the open database is closed.
func (d *Database) holdPath(ctx context.Context) error {
	if d.replacement == nil && (d.wasPrimary.Load() || d.writable.Load()) && !d.TXLog.Last(d.Name).IsZero() {
		d.replacement = new(replacement)
	}
	return d.renewHold(ctx)
}

// renewHold extends the hold, if there is one, to the file that is at the path now. If there is no file, it creates a
// placeholder.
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
		return ignore(apply.Hold(d.Path, d.Create.FileMode), fs.ErrNotExist) // the directory may be gone as well
	}
	if err != nil || !st.Mode().IsRegular() || apply.Held(d.Path) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if r.lockout, err = sqlitedb.LockOut(ctx, d.Path, d.Embedded); err != nil {
		return ignore(err, fs.ErrNotExist) // the path has changed again, which the next call handles
	}
	// The lockout ends if this process dies; the mark does not.
	return ignore(r.lockout.Mark(), sqlitefile.ErrNotDatabase)
}

// releasePath ends the hold. It records that applications may have written to the file at the path, and marks the file.
// The database must be closed, because the state record describes only one file.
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

// fenceDisplaced keeps writers out of both the open file and the file that has taken its path. It returns an error
// while a write transaction is open on the former, which must then stay open for the next attempt.
func (d *Database) fenceDisplaced(ctx context.Context) error {
	if err := d.holdPath(ctx); err != nil && ctx.Err() != nil || d.replacement == nil {
		return err
	} else if err != nil { // the open file can still be fenced, and the next poll retries
		d.Logger.Warn("the file that replaced the database is not fenced yet", "database", d.Name, "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if err := d.Replica.Fence(ctx); err != nil && ctx.Err() != nil {
		return fmt.Errorf("fence the replaced file of database %s: %w", d.Name, err)
	}
	return nil // FenceReplaced handles all other errors
}
