package dbfile

// This file blocks writes to a file that has replaced a primary's database. The fence mark in the old file
// does not affect connections that open the path again. The node cannot open the new file either, because
// another program may still be copying it or its WAL. So the node locks clients out of any file at the path
// until the path stops changing, and then writes the fence mark.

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

// replacement exists while a former primary locks writers out of any file that replaces its open database.
type replacement struct {
	// Locks clients out of the new file. It is nil while the path has the original file, a placeholder or no
	// file.
	lockout *sqlitedb.Lockout
}

// holdPath starts locking writers out of any file that replaces the open database at its path, until the
// database is closed. It does so only on a current or former primary whose database has a log.
func (d *Database) holdPath(ctx context.Context) error {
	if d.replacement == nil && (d.wasPrimary.Load() || d.writable.Load()) && !d.TXLog.Last(d.Name).IsZero() {
		d.replacement = new(replacement)
	}
	return d.renewHold(ctx)
}

// renewHold locks writers out of the file that has replaced the open database at its path. If the path has no
// file, it creates a placeholder. It does nothing unless [Database.holdPath] is in effect.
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
		// Not an error if the directory was removed too.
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
	// Also write the fence mark, because the lockout ends if this process dies.
	return ignore(r.lockout.Mark(), sqlitefile.ErrNotDatabase)
}

// releasePath undoes [Database.holdPath]. If a database file was locked out and is still at the path,
// releasePath records that applications may have written to it, and writes the fence mark. The database
// must be closed, because the state record describes only one file.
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

// fenceDisplaced locks writers out of both the open file and the file that has replaced it. It returns an
// error if a write transaction on the open file does not end in time. The database must then stay open for
// the next attempt.
func (d *Database) fenceDisplaced(ctx context.Context) error {
	if err := d.holdPath(ctx); err != nil && ctx.Err() != nil || d.replacement == nil {
		return err
	} else if err != nil { // Continue and fence the old file. pollPath retries locking the new one.
		d.Logger.Warn("the file that replaced the database is not fenced yet", "database", d.Name, "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if err := d.Replica.Fence(ctx); err != nil && ctx.Err() != nil {
		return fmt.Errorf("fence the replaced file of database %s: %w", d.Name, err)
	}
	return nil // Ignore errors other than a timeout: the caller calls FenceReplaced next, which fences again.
}
