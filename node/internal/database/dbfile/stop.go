package dbfile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// CloseFenced closes the database at shutdown and leaves the file at its path read-only. If another file has
// just been copied or moved over the replica, CloseFenced makes the new file read-only and records it as
// modified. The next start then quarantines any data in it that the cluster lacks. An error means that the file
// at the path may be writable.
func (d *Database) CloseFenced(ctx context.Context) error {
	// Close the database without trying to make it read-only in two cases:
	//   - It is not replicated yet, so it may stay writable.
	//   - It is still writable because an earlier shutdown step already tried to block writes and failed.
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

// fenceClosed opens a closed database and makes its file read-only. The caller must close the database again
// afterwards.
func (d *Database) fenceClosed(ctx context.Context) error {
	if d.emptied() {
		return sqlitedb.ErrEmptied
	}
	err := d.openAndFence(ctx)
	switch sqlitedb.Refused(err) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.NotRegular:
		return nil // SQLite cannot open the file as a database, so there are no writers to block.
	}
	return err
}
