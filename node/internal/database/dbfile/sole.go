package dbfile

// This file handles a one-voter cluster whose database file no longer matches its transaction log. The node
// accepts the file as it is, with two exceptions: commits that went missing with the WAL are restored from the
// log, and a corrupt file's changes are not logged or archived.

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// LostWAL reports whether the open database's WAL or wal-index has become unusable. It is false if the database
// file itself was emptied or has left its path, or if the database has no log.
func (d *Database) LostWAL() bool { return d.needsLockout() && !d.File.Emptied() }

// RestoreLostWAL recovers a database whose WAL is lost ([Database.LostWAL]) on a node that is the only voter.
// It locks out the connections that use the old WAL, and restores that WAL's commits from the log. A file that
// was overwritten meanwhile keeps its content instead. Finally it makes the database writable again, unless the
// callback reports that the node may no longer write. The caller must have stopped capturing commits from the
// WAL.
func (d *Database) RestoreLostWAL(ctx context.Context, valid func() bool) error {
	truncated := errors.Is(d.File.Check(), sqlitefile.ErrWALDiffers)
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	d.unusable.sole, d.lostWAL = true, true
	// Complete the recovery even during a shutdown. Stopping halfway could leave the database read-only or
	// without its latest commits.
	ctx = context.WithoutCancel(ctx)
	intact := d.onlyWALChanged(ctx, truncated)
	if err := d.Close(ctx); err != nil {
		return err
	}
	if err := d.Open(ctx, true); err != nil {
		return err
	}
	var err error
	if intact {
		if err = d.repairSole(ctx); err != nil {
			// Before it failed, repairSole may have rebuilt the table of page checksums from the file. Capture
			// compares the file with that table to find unlogged changes, and would then find none. So reset
			// the table.
			d.Table.Reset()
		}
		d.lostWAL = err != nil
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged reports whether the main database file stayed untouched when its WAL was lost. It first waits
// until the files stop changing. An operator who restores a backup also starts by removing the WAL, and the
// node must not undo that restore by replaying its log.
//
// If the WAL was truncated, onlyWALChanged does not verify page checksums, because checkpoints may have copied
// garbage into the file.
func (d *Database) onlyWALChanged(ctx context.Context, truncated bool) bool {
	before, err := d.File.Written()
	placing := sqlitedb.NewPlacing(replaceTimeout, d.Path, d.Path+"-wal")
	if err != nil || d.pollPath(ctx, func() bool { return !d.File.AtPath() || placing.Ended() }) != nil {
		return false
	}
	if now, err := d.File.Written(); err != nil || now != before || !d.File.AtPath() {
		return false
	}
	if truncated {
		return true
	}
	d.File.StandStill()
	last, _ := d.TXLog.LastHeader(d.Name)
	wrong, err := capture.Below(ctx, d.File, last.Place.Frame, d.Table, math.MaxUint32)
	return err == nil && len(wrong) == 0
}

// repairSole restores the open file to the state of the last logged commit. If the file matches no logged
// state, applications may have committed to it since its WAL was lost, so it is quarantined first.
func (d *Database) repairSole(ctx context.Context) error {
	if err := d.fenceWithin(ctx, replacedFenceTimeout); err != nil {
		return err
	}
	s := observation{last: d.TXLog.Last(d.Name)}
	if err := d.compareWithLog(ctx, &s, false); err != nil {
		return err
	}
	if s.commits > 0 {
		if _, err := d.diffFromLog(ctx); err != nil {
			return err
		}
		if err := d.quarantineSnapshot(ctx, s.last, &s); err != nil {
			return err
		}
	}
	return d.RepairFromLog(ctx)
}

// soleSink wraps the receiver of captured transactions on a node that is the only voter. It checks the file's
// integrity before it forwards changes that were found by comparing page checksums instead of by reading the
// WAL. A program other than SQLite may have made such changes.
type soleSink struct {
	capture.Sink
	d    *Database
	last walstream.Header // end of the log when capture resumed
}

// malformedError reports that the database file is corrupt on a node that is the only voter. The type lets
// [Database.Resume] strip the outer error that package capture adds. That outer text changes with every commit,
// so the same problem would be logged again and again.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink]. If the transaction was built by comparing page checksums instead of by
// reading the WAL, Ship first checks the file's integrity. The error wraps [sqlitedb.ErrMalformed] if the file
// is corrupt.
func (s soleSink) Ship(ctx context.Context, txn *walstream.Txn) error {
	if !txn.Uncounted {
		return s.Sink.Ship(ctx, txn)
	}
	d := s.d
	if err := d.File.QuickCheck(ctx); errors.Is(err, sqlitedb.ErrMalformed) {
		return &malformedError{fmt.Errorf("%w; commits after transaction %d are not archived: stop the application, "+
			"restore the database to a new file with \"lsnode restore\", and move that file to %s",
			err, uint64(s.last.Post.TXID), d.Path)}
	} else if err != nil {
		return err
	}
	what := s.describe(txn.Post.Checksum)
	if err := s.Sink.Ship(ctx, txn); err != nil {
		return err
	}
	if what != "" {
		warning := fmt.Sprintf("%s, and its content is now the database; if there is an archive, "+
			"\"lsnode rollback %s --txid %d\" restores the state before that", what, d.Name, uint64(s.last.Post.TXID))
		d.Progress.SetWarning(warning)
		d.Logger.Warn("commits may have been dropped", "database", d.Name, "path", d.Path, "reason", warning)
	}
	return nil
}

// describe returns why a file with the given checksum may lack logged commits, or "" if there is no such evidence.
func (s soleSink) describe(sum walstream.Checksum) string {
	d, place := s.d, s.last.Place
	if at, err := d.TXLog.FindChecksum(d.Name, sum); err == nil && !at.IsZero() {
		return fmt.Sprintf("the file went back to transaction %d", uint64(at.TXID))
	}
	switch {
	case d.Replica.Record().Odd:
		return "the file was overwritten"
	case place != (walstream.Place{}) && place.Inode != d.File.Identity().Inode:
		return "the file was replaced"
	case d.lostWAL:
		return "the file lost its WAL"
	}
	return ""
}
