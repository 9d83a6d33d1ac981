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

// LostWAL reports whether an open, replicated database has lost only its WAL or wal-index. If the main database
// file was also removed, replaced or emptied, that needs a different recovery, and LostWAL returns false.
func (d *Database) LostWAL() bool { return d.needsLockout() && !d.File.Emptied() }

// RestoreLostWAL recovers a database whose WAL was lost, on a node that is the cluster's only voter. The caller
// must have stopped reading commits from the WAL.
//
// It locks out the connections that use the old WAL, and restores the lost commits from the transaction log. It
// skips that restore if the main file has changed too, because an operator may have put a backup in place.
// Finally it makes the database writable again, unless the callback reports that the node may no longer write.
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
			// The primary finds unreplicated changes by comparing the database file with the stored page
			// checksums. The failed repair may have recomputed those checksums from the file, which would hide
			// every change. So discard the checksums.
			d.Table.Reset()
		}
		d.lostWAL = err != nil
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged reports whether the main database file stayed untouched when its WAL was lost. This
// distinguishes an accidental loss, which the node should repair, from an operator who removes the WAL in order
// to restore a backup. onlyWALChanged waits until the files stop changing before it decides.
//
// It normally also verifies the file's page checksums. It skips that step for a truncated WAL, because a
// checkpoint may then have corrupted pages without any operator being involved.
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

// repairSole restores the database file to the newest commit in the transaction log. The cluster's only voter
// uses it after losing its WAL. If the file matches no logged state, it may hold commits that the repair would
// erase. repairSole then first saves a copy in the quarantine directory.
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

// soleSink keeps a corrupt database from being logged and archived on the cluster's only voter. Having no other
// node to fail over to, such a node accepts changes that appear in the database file without a trace in the
// WAL. A program other than SQLite may have made them, so soleSink checks the file's integrity before it passes
// them on.
type soleSink struct {
	capture.Sink
	d *Database
	// last is the header of the newest record in the transaction log at the time this sink was created.
	last walstream.Header
}

// malformedError reports that the database file is corrupt on the cluster's only voter. Package capture wraps
// this error in a message that includes the current position, so each retry could look like a new problem and
// be logged again. The distinct type lets [Database.Resume] extract the unwrapped error.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink]. It forwards commits that were read from the WAL without checking them.
// Changes that were found by scanning the database file may be corruption, so Ship checks the file's integrity
// before forwarding those. The error wraps [sqlitedb.ErrMalformed] if the file is corrupt.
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

// describe looks for signs that the database file has lost commits, given the file's current checksum. It
// returns a phrase for a warning, such as "the file was replaced", or "" if it finds no such sign.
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
