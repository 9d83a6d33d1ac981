package dbfile

// This file handles a sole voter whose database file no longer matches its log. The node accepts the
// database file as it is, with two exceptions: commits that went missing with the WAL are restored from the
// log, and a malformed file is not shipped.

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

// LostWAL reports whether the open file is still at its path, and not empty, while its WAL or wal-index has
// become unusable.
func (d *Database) LostWAL() bool { return d.needsLockout() && !d.File.Emptied() }

// RestoreLostWAL recovers a sole voter's database for which [Database.LostWAL] is true. It locks out the connections
// that use the old WAL, restores that WAL's commits from the log, and makes the database writable again if valid
// returns true. A file that was overwritten meanwhile keeps its content. Capture must be closed.
func (d *Database) RestoreLostWAL(ctx context.Context, valid func() bool) error {
	truncated := errors.Is(d.File.Check(), sqlitefile.ErrWALDiffers)
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	d.unusable.sole, d.lostWAL = true, true
	ctx = context.WithoutCancel(ctx) // Finish even during a shutdown, which must not leave the file outdated or fenced.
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
			// The failed repair may have rebuilt the checksum table from the file. Reset the table, or capture would
			// find no difference to ship.
			d.Table.Reset()
		}
		d.lostWAL = err != nil
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged waits until the files stop changing, and reports whether the main file is still the one
// that the lost WAL belongs to. This matters because removing the WAL is also the first step of restoring a
// backup, which must not be undone. If the WAL was truncated, the pages are not compared, because
// checkpoints may have copied garbage into the file.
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

// repairSole brings the open file to the end of the log. If the file matches no position in the log, it may
// contain commits from new connections, so it is quarantined first.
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

// soleSink wraps a sole voter's capture sink. It checks the file's integrity before it passes on a
// transaction that was found by comparing pages, because such changes may not have been made by SQLite.
type soleSink struct {
	capture.Sink
	d    *Database
	last walstream.Header // end of the log when capture resumed
}

// malformedError reports that a sole voter's file is malformed. Resume returns it without capture's wrapping
// error, because that error's text changes with every commit and would be logged again each time.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink]. Before it forwards a transaction that was found by comparing pages, it
// checks the file's integrity. The error wraps [sqlitedb.ErrMalformed] if the file is corrupt.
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
