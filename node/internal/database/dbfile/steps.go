package dbfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database/reconcile"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// settleRequest holds the parameters and state of one attempt to turn a database file into a consistent,
// read-only replica (see [Database.Settle]).
type settleRequest struct {
	line state.Line
	// alone reports whether no other reachable node has a replica. The field is nil unless this node is about
	// to become primary, and its term starts at the end of its own log.
	alone  func(context.Context) bool
	limit  time.Duration // How long to wait for an application's open write transaction; 0 means until ctx is done.
	waited bool          // Set once settle has waited for the files to stop changing, so that it waits only once.
}

// Settle turns the file into a consistent, read-only replica that matches the last commit in the log. It
// removes log entries that are not on the given timeline (the cluster's history), after quarantining any data
// that the cluster lacks. The repair result is true if the file still needs a page-level repair, from another
// node or from the whole log. Settle returns [ErrAbsent] if there is no usable file.
func (d *Database) Settle(ctx context.Context, line state.Line) (repair bool, err error) {
	return d.settle(ctx, settleRequest{line: line})
}

// SettleCandidate is [Database.Settle] for a node that is about to become primary: it makes the file read-only
// and reconciles it with the log. The limit argument is the timeout for an application's open write
// transaction.
//
// The callback reports whether no other reachable node has a replica. It must be nil unless the new term starts
// at the end of this node's log. With a callback, commits in the file that follow the last logged commit are
// kept instead of quarantined, and the new primary replicates them.
func (d *Database) SettleCandidate(ctx context.Context, line state.Line, limit time.Duration,
	alone func(context.Context) bool) (repair bool, err error) {
	return d.settle(ctx, settleRequest{line: line, limit: limit, alone: alone})
}

// maxSteps limits the attempts to reconcile or fence a file. It is enough for any file, unless another
// program keeps changing it.
const maxSteps = 16

// errKeepsChanging indicates that the node gave up reconciling a database file with its log after maxSteps
// attempts.
var errKeepsChanging = errors.New("the file changed each time it was inspected")

func (d *Database) settle(ctx context.Context, q settleRequest) (repair bool, err error) {
	for range maxSteps {
		s, err := d.observe(ctx, &q)
		// The wal-index was invalidated to lock clients out. Retry: the next iteration detects the unusable
		// index and recovers from it.
		if errors.Is(err, sqlitefile.ErrRevoked) {
			continue
		}
		if err != nil {
			return false, err
		}
		a := reconcile.Decide(s.Observation)
		if a != reconcile.Proceed {
			d.Logger.Debug("inspected database file", "database", d.Name, "action", a,
				"relation", reconcile.Classify(s.Observation), "seen", s.Observation)
		}
		switch a {
		case reconcile.Proceed:
			return false, d.finishSettle(ctx, &s)
		case reconcile.CreatePlaceholder, reconcile.Fetch:
			return false, errors.Join(fmt.Errorf("open %s: %w", d.Path, ErrAbsent), d.CreatePlaceholder())
		case reconcile.Repair:
			repair, err = d.rollForward(ctx, &s)
		default:
			err = d.step(ctx, a, &q, &s)
		}
		if repair || err != nil {
			return repair, err
		}
	}
	return false, fmt.Errorf("reconcile %s: %w", d.Path, errKeepsChanging)
}

// step performs one intermediate action that [reconcile.Decide] chose, such as waiting or making the file
// read-only. The caller must then inspect the file again.
func (d *Database) step(ctx context.Context, a reconcile.Action, q *settleRequest, s *observation) error {
	switch a {
	case reconcile.Wait:
		q.waited = true
		return d.awaitQuiescent(ctx)
	case reconcile.CloseReplaced:
		return d.closeIfReplaced(ctx)
	case reconcile.MoveAside:
		return d.evictUnreadable(ctx)
	case reconcile.MarkDirty:
		return d.markDirty(ctx)
	case reconcile.Fence:
		return ignore(d.fenceWithin(ctx, q.limit), sqlitefile.ErrRevoked)
	case reconcile.Quarantine:
		return d.quarantineDiverged(ctx, s)
	case reconcile.MarkClean:
		return d.markClean(ctx, s)
	}
	return fmt.Errorf("%v %s: not a valid action for a replica", a, d.Path)
}

// finishSettle records that the replica matches the last commit in the log. It does nothing if the file may
// still hold application writes that the log lacks. Only a node that is about to become primary gets here with
// such a file, and it replicates those writes later.
func (d *Database) finishSettle(ctx context.Context, s *observation) error {
	if s.MaybeDirty {
		return nil
	}
	d.wasPrimary.Store(false)
	if d.tableAt(s.last) == nil {
		if err := d.Rescan(ctx); err != nil {
			return err
		}
	}
	if d.Replica.Doubt() != apply.DoubtNothing || d.Replica.Applied() != s.last {
		d.Replica.Settle(s.last)
	}
	d.Progress.SetVisible(s.last)
	return nil
}

// markDirty records that an application may have written to the replica. That is possible if the file was
// replaced, or was made writable with "lsnode release" or by hand. A replaced file may have left its WAL
// behind; markDirty then unlinks that WAL and closes the database.
func (d *Database) markDirty(ctx context.Context) error {
	stray, err := d.recordDirty(ctx)
	if stray {
		err = errors.Join(err, d.Close(ctx))
	}
	return err
}

// noteOverwritten records, while the database is being closed, that another file was copied over the replica.
// The next start then quarantines any data in it that the cluster lacks. Without this record, a checkpoint of
// the replica's old WAL could make the file look like a damaged replica, which is simply repaired.
func (d *Database) noteOverwritten(ctx context.Context) error {
	var err error
	// Remove the replica's WAL if it is fully checkpointed. Otherwise SQLite would recover its frames at the
	// next start, and they would hide the pages of the file that was copied over the replica.
	if h, ok := d.File.Index().Header(); ok && d.File.Index().Backfill() == h.MaxFrame {
		err = d.File.RemoveWAL()
	}
	// recordDirty can fail before it records the file as modified, if the file is incomplete or not a database.
	// In that case, record the modification directly.
	if _, serr := d.recordDirty(ctx); serr != nil {
		err = errors.Join(err, d.Replica.Suspect())
	}
	// Connections that still use the unlinked WAL could commit through it once the write lock is released.
	if unlinked, _ := d.File.Replaced(); unlinked {
		err = errors.Join(err, d.Replica.Revoke(ctx))
	}
	return err
}

// recordDirty records that an application may have written to the replica. If the database file was replaced
// and the old file's WAL is still there, it unlinks that WAL and returns true. The caller must then reopen the
// database.
func (d *Database) recordDirty(ctx context.Context) (stray bool, err error) {
	d.Logger.Warn("the file at the replica's path is not fenced; comparing it with the log",
		"database", d.Name, "path", d.Path)
	last, _ := d.TXLog.LastHeader(d.Name)
	header, err := d.File.Header(ctx)
	if err != nil {
		return false, err
	}
	if stray, err = sqlitefile.Stray(d.File.Files()); err != nil {
		return false, err
	}
	if salt := sqlitefile.Salt(last.Place.Salt); salt != (sqlitefile.Salt{}) && header.Salt == salt &&
		last.Place.Inode != d.File.Identity().Inode {
		// The salt shows that the log's last commit came from this WAL, but the database file had another inode
		// then. So the file was replaced, and the WAL is left over from the old file.
		stray = true
	}
	if !stray {
		return false, d.Replica.Suspect()
	}
	d.Logger.Warn("removing the previous file's WAL from the new file", "database", d.Name,
		"path", d.Path)
	return true, errors.Join(d.File.RemoveWAL(), d.Replica.Suspect())
}

// quarantineDiverged quarantines the database if it has commits that the cluster lacks, and marks it for
// repair. It then removes the log's diverged tail: the logged commits that are not in the cluster's history.
//
// The file may lack those commits, so that the quarantined copy does not have them. If the log suffices to
// rebuild the database with them, they stay in the log for now. Later steps rebuild that database and
// quarantine it separately.
func (d *Database) quarantineDiverged(ctx context.Context, s *observation) error {
	from, err := s.cut, error(nil)
	if s.DivergedTail && !s.hasTail() {
		if s.LogSuffices, err = d.logSuffices(ctx); s.LogSuffices {
			from = s.last
		}
	}
	if err == nil && !s.abandoned && (s.commits > 0 || d.lostCommits(from, s.last) > 0) {
		err = d.quarantineSnapshot(ctx, from, s)
	}
	if err != nil {
		return err
	}
	if from != s.cut {
		return d.requireFullCheck(ctx, s)
	}
	if err := d.Replica.Forget(ctx); err != nil {
		return err
	}
	// If none of the logged commits is in the cluster's history, there is no position to truncate the log to.
	// The log is instead started afresh when the file is repaired.
	if !s.DivergedTail || s.cut.IsZero() {
		return nil
	}
	if err := d.TXLog.Void(d.Name, s.cut); err != nil {
		return fmt.Errorf("discard the log's diverged tail: %w", err)
	}
	return nil
}

// hasTail reports whether the file can be assumed to contain every logged transaction, including those that a
// failover dropped from the cluster's history.
func (s *observation) hasTail() bool {
	is := reconcile.Classify(s.Observation)
	return !s.MaybeDirty && is != reconcile.Other || is == reconcile.Equal || is == reconcile.Ahead && s.WALContinues
}

// requireFullCheck records the log's last position as the replica's position, but marks the file's content as
// unverified. That forces a later scan of the whole file.
func (d *Database) requireFullCheck(ctx context.Context, s *observation) error {
	d.Replica.Settle(s.last)
	d.Replica.Distrust()
	return d.Replica.Sync(ctx)
}

// markClean records that the file has no commits beyond those in the log, and stores its position. It may first
// rescan the file; if the checksum then differs from the log's, it marks the file for repair instead.
func (d *Database) markClean(ctx context.Context, s *observation) error {
	at := s.last
	if s.Content == reconcile.EarlierState {
		at = s.matched
	} else if d.tableAt(s.last) == nil {
		if err := d.Rescan(ctx); err != nil {
			return err
		}
		if d.tableAt(s.last) == nil {
			d.Counts.Mismatches.Inc()
			return d.Replica.Forget(ctx)
		}
	}
	d.Replica.Settle(at)
	return d.Replica.Sync(ctx)
}

// evictUnreadable renames a file that SQLite cannot read, to make room for a replica. It locks out the applications
// that have the file open: they could otherwise continue to commit from their page caches.
func (d *Database) evictUnreadable(ctx context.Context) error {
	d.Logger.Warn("the file at the replica's path is not a database; renaming it and rebuilding the replica", "database", d.Name,
		"path", d.Path)
	if err := d.Close(ctx); err != nil {
		return err
	}
	lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded)
	if err != nil {
		return err
	}
	if err := errors.Join(d.MoveAside(), lockout.Close()); err != nil {
		return err
	}
	return d.Guard.Closed(d.Name)
}

// ignore returns nil if err matches expected, and err otherwise.
func ignore(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
