package dbfile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// CloseFenced closes the database at shutdown and keeps it read-only. If CloseFenced fails, applications may be
// able to write.
//
// If another program has just replaced the database file, the new file is made read-only. At its next start,
// the node checks that file for data that the cluster lacks.
func (d *Database) CloseFenced(ctx context.Context) error {
	// In two cases, just close the database without making it read-only. Either it is not replicated yet, or it
	// is still writable, which means that the shutdown has already tried and failed to make it read-only.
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
		// This node cannot open the file as a database, so it cannot make it read-only.
		return nil
	}
	return err
}
