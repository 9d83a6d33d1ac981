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
// Nothing is restored if the main database file appears to have changed too, because an operator may have put a
// backup in place.
//
// Existing connections are locked out. Afterward, the database becomes writable again if the callback confirms
// that this node may still act as primary.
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
			// The failed repair may have recomputed the page checksums from the unrepaired file. Discard them.
			// The primary finds unreplicated changes by comparing the file with these checksums, and would
			// otherwise find none.
			d.Table.Reset()
		}
		d.lostWAL = err != nil
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged is called after a WAL is lost, and reports whether the main database file is unchanged. An
// operator may be restoring a backup, so it watches the file for a while and then verifies the page checksums.
//
// If the WAL was truncated, the checksums are skipped and a file that nobody is writing counts as unchanged. A
// checkpoint from such a WAL can itself corrupt pages.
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

// repairSole rebuilds the database from lsnode's transaction log after the cluster's only voter has lost
// SQLite's WAL. A file that matches no logged state may hold commits that the rebuild would erase. Such a file
// is first copied to the quarantine directory.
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

// soleSink keeps a corrupt database from being logged and archived in a one-voter cluster. No other node can
// take over as primary, so such a cluster accepts even file changes that bypassed SQLite. soleSink runs an
// integrity check before it passes those changes on.
type soleSink struct {
	capture.Sink
	d *Database
	// The header of the transaction log's newest record when the soleSink was created.
	last walstream.Header
}

// malformedError reports that the database file is corrupt on the cluster's only voter.
//
// Callers wrap this error in text that can vary between retries. [Database.Resume] uses the type to strip that
// text, so that every retry reports the same message.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink] by forwarding txn to the wrapped sink. A transaction that was built by
// comparing pages, rather than read from the WAL, may contain corruption. For such a transaction, Ship first
// checks the database's integrity. Corruption yields an error that wraps [sqlitedb.ErrMalformed].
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

// describe looks for signs that the database file has lost commits. One sign is that the file's checksum, sum,
// matches an earlier transaction. It returns a phrase for a warning, such as "the file was replaced", or "" if
// there is no sign.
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
