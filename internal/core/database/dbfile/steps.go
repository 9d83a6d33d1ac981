package dbfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// settleRequest holds the parameters and state of one attempt to turn a database file into a consistent,
// read-only replica (see [Database.Settle]).
type settleRequest struct {
	timeline state.Timeline
	// The alone callback reports whether this node has the only reachable replica. If so, the node may, as a
	// last resort, accept file changes that it cannot prove to be application commits. The callback is nil
	// unless the node is ready to become primary.
	alone func(context.Context) bool
	limit time.Duration // How long to wait for an application's open write transaction; 0 means until ctx is done.
	// waited is set after waiting for another program to finish writing the database file or its WAL. It
	// prevents a second wait in the same attempt.
	waited bool
	// These flags record the results of the steps that prepare an observation. Opening the database resets them.
	opened, unreadable, locked bool
}

// Settle turns the database file into a read-only replica that matches the transaction log. The line argument
// is the timeline, the cluster's history of epochs. Commits that are not on that timeline, typically after a
// failover, are moved to the quarantine directory.
//
// A true result tells the caller to repair the file page by page. If there is no usable file, the error wraps
// [ErrAbsent].
func (d *Database) Settle(ctx context.Context, line state.Timeline) (repair bool, err error) {
	return d.settle(ctx, settleRequest{timeline: line})
}

// SettleCandidate is [Database.Settle] for a node that is about to become primary. The limit bounds the wait
// for an application's open write transaction.
//
// The database file may have changes that the transaction log lacks. The node keeps and replicates them if it
// can verify that they are application commits. As a last resort, it may also keep unverified changes if it has
// the only reachable replica. The "alone" callback reports whether that is the case.
//
// Pass a nil callback if this node needs commits from other nodes. Commits that the log lacks are then moved to
// the quarantine directory, even if they can be verified.
func (d *Database) SettleCandidate(ctx context.Context, line state.Timeline, limit time.Duration,
	alone func(context.Context) bool) (repair bool, err error) {
	return d.settle(ctx, settleRequest{timeline: line, limit: limit, alone: alone})
}

// maxSteps limits the attempts to make a database file read-only, or to make it match the transaction log. The
// limit is reached only if another program keeps changing the file.
const maxSteps = 32

// errKeepsChanging indicates that the node gave up reconciling a database file with its log after maxSteps
// attempts.
var errKeepsChanging = errors.New("the file changed each time it was inspected")

func (d *Database) settle(ctx context.Context, q settleRequest) (repair bool, err error) {
	if f := d.state.get().Finding; f != reconcile.ApplyFailed && f != reconcile.PositionRejected {
		d.state.note(reconcile.NoFinding)
	}
	d.missedVolume.Store(false)
	for range maxSteps {
		s, err := d.observe(ctx, &q)
		if err != nil {
			return false, err
		}
		a := reconcile.Decide(s.Observation)
		if a != reconcile.Proceed && s.Needs == reconcile.NeedsNothing {
			d.Logger.Debug("inspected database file", "database", d.Name, "action", a,
				"relation", reconcile.Classify(s.Observation), "seen", s.Observation)
		}
		switch a {
		case reconcile.Proceed:
			return false, d.finishSettle(ctx, &s)
		case reconcile.CreatePlaceholder, reconcile.Fetch:
			return false, errors.Join(fmt.Errorf("open %s: %w", d.Path, ErrAbsent), d.CreatePlaceholder())
		case reconcile.Repair:
			d.reportMismatch(&s)
			repair, err = d.rollForward(ctx, &s)
		default:
			err = d.step(ctx, a, &q, &s)
		}
		// ErrRevoked means that the file could not be used, and that the wal-index was invalidated to block
		// writers in the meantime. The next steps reset the index and inspect the file again.
		if err = ignore(err, sqlitefile.ErrRevoked); repair || err != nil {
			if repair {
				d.state.note(reconcile.Pending(s.Observation))
			}
			return repair, err
		}
	}
	return false, fmt.Errorf("reconcile %s: %w", d.Path, errKeepsChanging)
}

// reportMismatch reports a replica whose pages have changed since a clean shutdown, which the repair would otherwise
// hide. After a crash or a power failure, differing pages are expected.
func (d *Database) reportMismatch(s *observation) {
	if d.wasIntact && !s.abandoned && reconcile.Classify(s.Observation) == reconcile.Damaged {
		d.Counts.Mismatches.Inc()
		d.Logger.Warn("repairing a replica that does not match its checksum: it was modified outside SQLite, or the disk is failing",
			"database", d.Name, "path", d.Path)
	}
}

// step performs one intermediate action that [reconcile.Decide] chose, such as waiting or making the file
// read-only. The caller must then inspect the file again.
func (d *Database) step(ctx context.Context, a reconcile.Action, q *settleRequest, s *observation) error {
	switch a {
	case reconcile.Wait:
		q.waited = true
		q.opened, q.unreadable = false, false // The program that was writing the file may have completed it.
		return d.awaitQuiescent(ctx)
	case reconcile.CloseReplaced:
		q.unreadable = false
		// The file is observed again, because the step depends on how it is broken.
		o := d.observeFence(reconcile.KeepRunning)
		if o.Health == reconcile.Usable {
			return nil
		}
		return d.fenceStep(ctx, reconcile.DecideFence(o), o)
	case reconcile.OpenFile:
		return d.openToSettle(ctx, q)
	case reconcile.Distrust:
		// The full comparison that follows covers the modifications so far.
		_, err := d.File.Touched()
		d.replica.Distrust()
		return err
	case reconcile.MoveAside:
		q.unreadable = false
		return d.evictUnreadable(ctx)
	case reconcile.MarkDirty:
		return d.markDirty(ctx)
	case reconcile.Fence:
		err := d.fenceWithin(ctx, q.limit)
		q.locked = err == nil
		return d.noteUnreadable(q, err)
	case reconcile.Quarantine:
		if err := d.quarantineDiverged(ctx, s); err != nil {
			return err
		}
		d.state.note(reconcile.NoFinding)
		return nil
	case reconcile.MarkClean:
		return d.markClean(ctx, s)
	}
	return fmt.Errorf("%v %s: not a valid action for a replica", a, d.Path)
}

// openToSettle opens the database and makes its header readable. It may rename a file that is not this cluster's
// replica.
func (d *Database) openToSettle(ctx context.Context, q *settleRequest) error {
	err := d.openReplica(ctx)
	if err == nil {
		_, err = d.readMark(ctx)
	}
	q.opened, q.locked = err == nil, false
	return d.noteUnreadable(q, err)
}

// noteUnreadable passes an error that means "not a database" on to the next observation. It returns any other
// error.
func (d *Database) noteUnreadable(q *settleRequest, err error) error {
	if q.unreadable = unreadable(err) && d.History.exists(); q.unreadable {
		return nil
	}
	return err
}

// finishSettle marks the replica as up to date with the transaction log.
//
// That does not apply to a file that may still have unlogged commits. A follower has removed such commits by this
// point. A node that is about to become primary keeps them and replicates them later.
func (d *Database) finishSettle(ctx context.Context, s *observation) error {
	d.state.note(reconcile.Pending(s.Observation), s.differing...)
	if s.MaybeDirty {
		return nil
	}
	d.state.moveAccess(reconcile.ReadOnly, reconcile.Demoted)
	d.Warning.load()
	if d.FileMode != d.Modes.atOpen() {
		d.Modes.set(d.File, d.FileMode)
	}
	if d.inspect.tableAt(s.last) == nil {
		if err := d.Rescan(ctx); err != nil {
			return err
		}
	}
	if d.replica.Doubt() != apply.DoubtNothing || d.replica.Applied() != s.last {
		d.replica.Settle(s.last)
	}
	d.Progress.SetVisible(s.last)
	return nil
}

// markDirty records that the replica can no longer be trusted, because it was found writable or was replaced
// with another file.
//
// If the file was replaced, the old file's WAL may still be there and would corrupt the new one. In that case
// markDirty also deletes the WAL and closes the database.
func (d *Database) markDirty(ctx context.Context) error {
	if !d.replica.Record().Mine {
		d.Modes.restrictSubstitute(d.File)
	}
	stray, err := d.recordDirty(ctx)
	if stray {
		err = errors.Join(err, d.Close(ctx))
	}
	return err
}

// noteOverwritten records on disk that another file was copied over the replica. The new content may be data
// that the cluster lacks. Without the record, the next start could mistake that data for damage and overwrite
// it without saving a copy.
func (d *Database) noteOverwritten(ctx context.Context) error {
	var err error
	// Another database was copied over the replica. Delete the replica's old WAL, so that SQLite does not mix
	// its pages into the new content. Do so only if the WAL is fully checkpointed, because otherwise its newest
	// commits would be deleted with it.
	if h, ok := d.File.Index().Header(); ok && d.File.Index().Backfill() == h.MaxFrame {
		err = d.File.RemoveWAL()
	}
	// Note in this node's metadata that the database file may have been modified. The recordDirty method does
	// that, but fails if it cannot parse the file. The fallback, d.replica.Suspect, writes the same note
	// without reading the file.
	if _, serr := d.recordDirty(ctx); serr != nil {
		err = errors.Join(err, d.replica.Suspect())
	}
	// If the WAL was deleted, existing connections still have it open and could commit to it after this node
	// releases the write lock. Invalidate the wal-index to lock them out.
	if unlinked, _ := d.File.Replaced(); unlinked {
		err = errors.Join(err, d.replica.Revoke(ctx))
	}
	return err
}

// recordDirty records that an application may have written to the replica.
//
// The file may even have been replaced, and a WAL left over from the old file would corrupt the new one. So
// recordDirty also removes such a WAL. The result is true if it found one, and the caller must then reopen the
// database.
func (d *Database) recordDirty(ctx context.Context) (stray bool, err error) {
	d.Logger.Warn("the file at the replica's path is not fenced; comparing it with the log",
		"database", d.Name, "path", d.Path)
	if stray, err = d.inspect.strayWAL(ctx); err != nil {
		return false, err
	}
	if stray {
		if err := d.aside.removeStray(ctx); err != nil {
			return true, err
		}
	}
	return stray, d.replica.Suspect()
}

// quarantineDiverged sets aside commits that this node has and the cluster lacks, typically after a failover.
// It copies the database to the quarantine directory if there is anything to save. It then marks the file for
// repair and drops those commits from the transaction log.
//
// Some of the commits may be only in the log, so the copy would miss them. If they can still be applied to the
// file, the log stays intact for now. [Database.Settle] then applies them and saves a second copy, from which
// an operator can recover them.
func (d *Database) quarantineDiverged(ctx context.Context, s *observation) error {
	from, err := s.cut, error(nil)
	if s.DivergedTail && !s.hasTail() {
		if s.LogSuffices, err = d.inspect.logSuffices(ctx); s.LogSuffices {
			from = s.last
		}
	}
	if err == nil && !s.abandoned && (s.commits > 0 || d.History.lostCommits(from, s.last) > 0) {
		err = d.quarantineSnapshot(ctx, from, s)
	}
	if err != nil {
		return err
	}
	if from != s.cut {
		return d.requireFullCheck(ctx, s)
	}
	if err := d.replica.Forget(ctx); err != nil {
		return err
	}
	// Remove the commits that a failover discarded from the end of the transaction log. If the failover
	// discarded all of them, leave the log alone. The node will download the database again and start a new
	// log.
	if !s.DivergedTail || s.cut.IsZero() {
		return nil
	}
	if err := d.TXLog.Void(d.Name, s.cut); err != nil {
		return fmt.Errorf("discard the log's diverged tail: %w", err)
	}
	return nil
}

// hasTail reports whether the database file appears to contain every commit in the transaction log. After a
// failover, lsnode cuts discarded commits from the log, but first saves them for the operator. If hasTail is
// true, a copy of the file preserves them all.
func (s *observation) hasTail() bool {
	is := reconcile.Classify(s.Observation)
	return !s.MaybeDirty && is != reconcile.Other || is == reconcile.Equal || is == reconcile.Ahead && s.WALContinues
}

// requireFullCheck marks the replica as unverified, so that its next inspection compares the whole file with
// the newest logged state.
func (d *Database) requireFullCheck(ctx context.Context, s *observation) error {
	d.replica.Settle(s.last)
	d.replica.Distrust()
	return d.replica.Sync(ctx)
}

// markClean durably records two facts: the database's position, and that the file has no commits that the
// transaction log lacks. If markClean has to recompute the file's checksum and finds that it differs from the
// log's, it marks the file for repair instead.
func (d *Database) markClean(ctx context.Context, s *observation) error {
	at := s.last
	if s.Content == reconcile.EarlierState {
		at = s.matched
	} else if d.inspect.tableAt(s.last) == nil {
		if err := d.Rescan(ctx); err != nil {
			return err
		}
		if d.inspect.tableAt(s.last) == nil {
			d.Counts.Mismatches.Inc()
			return d.replica.Forget(ctx)
		}
	}
	d.replica.Settle(at)
	return d.replica.Sync(ctx)
}

// evictUnreadable renames a file that SQLite cannot read, to make room for a replica. It locks out the applications
// that have the file open: they could otherwise continue to commit from their page caches.
func (d *Database) evictUnreadable(ctx context.Context) error {
	d.Logger.Warn("the file at the replica's path is not a database; renaming it and rebuilding the replica", "database", d.Name,
		"path", d.Path)
	if err := d.Close(ctx); err != nil {
		return err
	}
	lockout, err := d.StaleIndexes.lockOutPath(ctx, d)
	if err != nil {
		return err
	}
	if err := errors.Join(d.moveAside(), lockout.Close()); err != nil {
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
