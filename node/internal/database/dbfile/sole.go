package dbfile

// In a one-voter cluster, no other node can take over as primary. So if the database file differs from the
// transaction log, lsnode normally treats the file as correct and logs the differences. The code below handles
// two exceptions:
//   - If the WAL was lost, its commits are restored from its open descriptor or from the log.
//   - If the database is corrupt, its changes are neither logged nor archived.

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/reconcile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// LostWAL reports whether an open, replicated database has lost its WAL or wal-index while its main file is
// still in place and not empty.
func (d *Database) LostWAL() bool {
	files, _ := d.health()
	return d.IsOpen() && d.History.exists() && files == reconcile.BrokenWAL && !d.File.Emptied()
}

// RestoreLostWAL recovers from a lost WAL on the cluster's only voter. The caller must have stopped reading the
// WAL. The steps are:
//   - Lock out existing connections. Applications must reconnect.
//   - Restore the missing commits from the open WAL if it is intact, and otherwise from the transaction log. This
//     step is skipped if the main database file appears to have changed too, because an operator may have put a
//     backup in place. It is unnecessary if only checkpointed frames were lost.
//   - Make the database writable again, if the callback confirms that this node may still act as primary.
func (d *Database) RestoreLostWAL(ctx context.Context, valid func() bool) error {
	truncated := errors.Is(d.File.Check(), sqlitefile.ErrWALDiffers)
	if err := d.lockOut(ctx); err != nil {
		return err
	}
	// Complete the recovery even during a shutdown. Stopping halfway could leave the database read-only or
	// without its latest commits.
	ctx = context.WithoutCancel(ctx)
	damaged, outcome := d.WALDamage.affects(d.File), needsLog
	if damaged && !truncated && d.AwaitReplacement(ctx) == nil { // a last checkpoint may have copied from a truncated WAL
		outcome = salvageWAL(ctx, d.inspect, d.Logger)
	}
	if outcome != checkpointed {
		d.state.note(reconcile.LostWAL) // makes the status warn of lost commits
	}
	var restore bool
	var err error
	if outcome != needsLog {
		err = d.closeUnusable(ctx, nil)
	} else {
		restore = d.onlyWALChanged(ctx, truncated || damaged)
		if restore && !truncated && !damaged {
			if err := rescueRemovedWAL(d.inspect); err != nil {
				d.Logger.Warn("cannot checkpoint the removed WAL; restoring its commits from the log", "database", d.Name, "error", err)
			}
		}
		err = d.Close(ctx)
	}
	if err != nil {
		return err
	}
	if err := d.Open(ctx, true); err != nil {
		return err
	}
	if restore {
		if err = d.repairSole(ctx); err == nil {
			d.state.note(reconcile.NoFinding)
		}
	}
	_, _, unfenceErr := d.Unfence(ctx, valid)
	return errors.Join(err, unfenceErr)
}

// onlyWALChanged is called after a WAL is lost, and reports whether the main database file is unchanged. An
// operator may be restoring a backup, so it watches the file for a while and then verifies the page checksums.
//
// A checkpoint from a truncated WAL can corrupt pages, so wrong checksums would not prove that an operator
// changed the file. After a truncation, onlyWALChanged therefore only checks that no process is writing to the
// file.
func (d *Database) onlyWALChanged(ctx context.Context, truncated bool) bool {
	before, err := d.File.Written()
	placing := sqlitedb.NewPlacing(replaceTimeout, d.Path, d.Target()+"-wal")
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
	if err := d.inspect.compareWithLog(ctx, &s); err != nil {
		return err
	}
	if s.commits > 0 {
		if _, _, err := d.inspect.diffFromLog(ctx); err != nil {
			return err
		}
		if err := d.quarantineSnapshot(ctx, s.last, &s); err != nil {
			return err
		}
	}
	return d.RepairFromLog(ctx)
}

// AcceptUnrepaired makes [Database.Resume] compare every page of a file that awaits repair, and log the
// difference. Only a single voter may call it.
func (d *Database) AcceptUnrepaired() error {
	d.state.note(reconcile.Unexplained)
	return d.replica.NoteOdd()
}

// soleSink keeps a corrupt database out of the transaction log and the archive in a one-voter cluster. The
// primary of such a cluster cannot step down when its file is changed outside SQLite, so it normally accepts
// the changes. soleSink runs an integrity check on the database before it passes those changes on.
type soleSink struct {
	PrimarySink
	d *Database
	// The header of the transaction log's newest record when the soleSink was created.
	last     walstream.Header
	lostTail bool // the WAL ended before that record's commit
}

// malformedError reports that the database file is corrupt on the cluster's only voter.
//
// Callers wrap this error in text that can vary between retries. [Database.Resume] finds the malformedError
// with errors.AsType and returns it without the wrapping, so that the same problem always yields the same
// message.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink] by forwarding txn to the wrapped sink.
//
// When changes cannot be read from the WAL, lsnode builds a transaction from the pages that differ from their
// stored checksums. Those pages may be corrupt, so Ship checks the database's integrity before forwarding such
// a transaction. Corruption yields an error that wraps [sqlitedb.ErrMalformed].
func (s soleSink) Ship(ctx context.Context, txn *walstream.Txn) error {
	if !txn.Uncounted {
		return s.PrimarySink.Ship(ctx, txn)
	}
	d := s.d
	if err := d.File.QuickCheck(ctx); errors.Is(err, sqlitedb.ErrMalformed) {
		return &malformedError{fmt.Errorf("%w; commits after transaction %d are not archived: stop the application, "+
			"restore the database to a new file with \"lsnode restore\", and move that file to %s",
			err, uint64(s.last.Post.TXID), d.Path)}
	} else if err != nil {
		return err
	}
	code, what := s.describe(txn.Post.Checksum)
	if err := s.PrimarySink.Ship(ctx, txn); err != nil {
		return err
	}
	if what != "" {
		d.Warning.noteReplaced(code, what, s.last.Post.TXID)
	}
	return nil
}

// The describe method looks for signs that the database file has lost commits. It returns a code and a phrase for a
// warning, such as "the file was replaced", or "" if there is no sign.
//
// The argument is the file's checksum. If an earlier commit produced the same checksum, the file has reverted
// to that commit.
func (s soleSink) describe(sum walstream.Checksum) (api.Code, string) {
	d, place := s.d, s.last.Place
	if at, err := d.TXLog.FindChecksum(d.Name, sum); err == nil && !at.IsZero() && sum != s.last.Post.Checksum {
		return api.CodeCommitsLost, fmt.Sprintf("the file went back to transaction %d", uint64(at.TXID))
	}
	switch {
	case d.replica.Record().Odd:
		return "", "the file was overwritten"
	case place != (walstream.Place{}) && place.Inode != d.File.Identity().Inode, d.recreated:
		return "", "the file was replaced"
	case d.state.get().Finding == reconcile.LostWAL:
		return api.CodeCommitsLost, "the file lost its WAL"
	case s.lostTail:
		return api.CodeCommitsLost, "the file lost the last commits of its WAL"
	case d.unsealed.isSet():
		return "", "the file may have lost commits that SQLite had written without checksums"
	}
	return "", ""
}
