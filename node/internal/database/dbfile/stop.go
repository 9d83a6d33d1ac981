package dbfile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// CloseFenced closes the database when a cluster member shuts down. If another file has just been copied or
// moved over the replica, it fences that file too, and records it so that the next start quarantines it. An
// error means that the file at the path may be writable.
func (d *Database) CloseFenced(ctx context.Context) error {
	// A database without a log needs no fence. A database that is still writable has already failed to be
	// fenced, so do not try again.
	if d.TXLog.Last(d.Name).IsZero() || d.Unfenced() {
		return d.Close(ctx)
	}
	if d.IsOpen() && d.unusable == nil && d.checkPath() == nil && d.Replica.Fenced() && !d.Replica.Overwritten() {
		return d.Close(ctx)
	}
	var err error
	if d.needsLockout() {
		err = d.lockOut(ctx)
	} else if d.IsOpen() && d.unusable == nil && !d.File.AtPath() {
		d.FenceReplaced(ctx)
		d.RemoveStaleWAL()
		err = d.Replica.Suspect()
	}
	if err := errors.Join(err, d.Close(ctx)); err != nil {
		return err
	}
	if err := errors.Join(d.fenceClosed(ctx), d.Close(ctx)); err != nil {
		return fmt.Errorf("fence %s before stopping: %w; applications may write to it until lsnode runs again", d.Path, err)
	}
	return nil
}

// fenceClosed fences the file at the path of a closed database.
func (d *Database) fenceClosed(ctx context.Context) error {
	if d.emptied() {
		return sqlitedb.ErrEmptied
	}
	err := d.openAndFence(ctx)
	switch sqlitedb.Refused(err) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.NotRegular:
		return nil // SQLite cannot write to such a file, so it needs no fence.
	}
	return err
}
