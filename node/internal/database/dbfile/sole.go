package dbfile

// In a one-voter cluster, a database that differs from its transaction log is normally accepted as it is. The
// code below handles two exceptions:
//   - If the WAL was lost, its commits are restored from the log.
//   - If the database is corrupt, its changes are neither logged nor archived.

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

// LostWAL reports whether an open, replicated database has lost its WAL or wal-index while its main file is
// still in place and not empty.
func (d *Database) LostWAL() bool { return d.needsLockout() && !d.File.Emptied() }

// RestoreLostWAL recovers from a lost WAL on the cluster's only voter, by restoring the missing commits from
// the transaction log. The caller must have stopped reading the WAL.
//
// A changed main file may be a backup that an operator has put in place, so no commits are restored into it.
//
// Existing connections are locked out. Afterward, the database becomes writable again if the callback allows
// it.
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
			// Restoring the commits failed, possibly after the page checksums were recomputed from the file.
			// Discard those checksums, or the primary would believe that the file has no unreplicated changes.
			d.Table.Reset()
		}
		d.lostWAL = err != nil
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged is called after a WAL is lost, and reports whether the main database file is unchanged. A
// changed file suggests that an operator is restoring a backup. It waits for such a restore to finish before it
// decides.
//
// If the WAL was truncated, page checksums are not compared, because a checkpoint from that WAL can itself
// corrupt pages.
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

// repairSole rebuilds the database from the transaction log after the cluster's only voter has lost its WAL. If
// the database may have unlogged commits, a copy is saved in the quarantine directory first.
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

// soleSink keeps a corrupt database from being logged and archived in a one-voter cluster. Such a cluster
// accepts even changes that bypassed SQLite, because it has no other replica to fall back on.
type soleSink struct {
	capture.Sink
	d *Database
	// The header of the transaction log's newest record when the soleSink was created.
	last walstream.Header
}

// malformedError reports that the database file is corrupt on the cluster's only voter.
//
// The type lets [Database.Resume] strip the context that callers add to the message. That context can vary
// between retries, which would make one problem look like many.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink]. Changes that did not come from the WAL may be corruption, so Ship checks the
// database's integrity before it forwards them. If the database is corrupt, the error wraps
// [sqlitedb.ErrMalformed].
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
