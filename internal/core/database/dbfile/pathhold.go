package dbfile

// This file handles the case that another program replaces a primary's database file. Writes to the new file
// would not be replicated, so the node must block them.
//
// The node normally blocks writes with a read-only flag in the database header. But the program may still be
// copying the new file or its WAL. So the node locks SQLite clients out until the copying ends, and then sets
// the flag in the final file.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/fileaccess"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A replacement tracks a file that another program has put at the database's path, such as a restored backup.
// The node blocks writes to that file, because they would not be replicated.
type replacement struct {
	// Another program may put a new file at the database's path. The lockout field keeps SQLite clients out of
	// that file, because their writes would not be replicated. The field is nil until such a file has been
	// found and locked.
	lockout *sqlitedb.Lockout
}

// holdPath turns on protection against a replaced database file. If another program puts a new file at the
// path, the node locks writers out, because commits to that file would not be replicated. The protection lasts
// until the database is closed.
//
// It applies only to a replicated database that this node has made writable since opening it.
func (d *Database) holdPath(ctx context.Context) error {
	if d.replacement == nil && d.state.get().Access != reconcile.ReadOnly && d.History.exists() {
		d.replacement = new(replacement)
	}
	return d.renewHold(ctx)
}

// renewHold checks whether the open database file was replaced, and if so locks writers out of the new file. If
// no file is at the path, it creates a read-only placeholder there.
//
// Only a current or former primary does this, after enabling it with [Database.holdPath].
func (d *Database) renewHold(ctx context.Context) error {
	r := d.replacement
	if r == nil || r.lockout != nil && r.lockout.Effective() || d.File.AtPath() || d.CheckVolume() != nil {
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
		return ignore(apply.CreatePlaceholder(d.Target(), cmp.Or(d.FileMode, fileaccess.DefaultMode)), fs.ErrNotExist)
	}
	if err != nil || !st.Mode().IsRegular() || apply.IsPlaceholder(d.Target()) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if r.lockout, err = d.StaleIndexes.lockOutPath(ctx, d); err != nil {
		return ignore(err, fs.ErrNotExist) // If the file has vanished again, the next call handles that.
	}
	// Also set the read-only flag in the file's header, because the locks that keep writers out end if this
	// process dies.
	return ignore(r.lockout.Mark(), sqlitefile.ErrNotDatabase)
}

// When another program replaces the database file, the node locks SQLite clients out of the new file.
// releasePath ends that lockout. If the new file is a valid database, it stays read-only and is recorded as
// possibly modified.
//
// The caller must close the old file first, because the node keeps metadata for only one file per database.
func (d *Database) releasePath() error {
	r := d.replacement
	d.replacement = nil
	if r == nil || r.lockout == nil {
		return nil
	}
	var err error
	if _, invalid := r.lockout.Header(); invalid == nil && r.lockout.AtPath() {
		err = errors.Join(apply.RecordOpen(d.AppliedPath(), d.Path), r.lockout.Mark())
	}
	return errors.Join(err, d.endLockout(r.lockout), r.lockout.Close())
}

// fenceDisplaced blocks writes after another program has replaced the database file. It covers both the old
// file, which is still open, and the new one.
//
// After an error, the caller must retry without closing the database. Once closed, the old file could not be
// opened again.
func (d *Database) fenceDisplaced(ctx context.Context) error {
	if err := d.holdPath(ctx); err != nil && ctx.Err() != nil || d.replacement == nil {
		return err
		// Another program has replaced the database with a new file. If locking writers out of the new file
		// failed, only log a warning, because the node retries later. The original file is still open and must
		// be made read-only regardless.
	} else if err != nil {
		d.Logger.Warn("the file that replaced the database is not fenced yet", "database", d.Name, "error", err)
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	if err := d.replica.Fence(ctx); err != nil && ctx.Err() != nil {
		return fmt.Errorf("fence the replaced file of database %s: %w", d.Name, err)
	}
	// The Fence call above tried to block writes to the original database file. Only a timeout is returned as
	// an error, because it means that an application is still writing. Other errors are ignored, because the
	// caller tries to block writes again.
	return nil
}
