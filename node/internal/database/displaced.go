package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/reconcile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/capture"
)

// handOverWithin is the default for [Session.HandOverWithin]: how long a primary that has lost its database
// file looks for a successor.
const handOverWithin = 15 * time.Second

// displaced reports whether err means that the database's files were replaced, removed, damaged or modified
// outside SQLite.
func displaced(err error) bool {
	return errors.Is(err, capture.ErrReplaced) || errors.Is(err, capture.ErrRewritten)
}

// handleDisplaced reacts to database files that were replaced, removed, damaged or modified outside SQLite. The
// reason argument is the error that stopped the capture of commits from the WAL. [reconcile.DecidePrimary]
// chooses the reaction. handleDisplaced returns nil if capture can continue.
func (r *Primary) handleDisplaced(ctx context.Context, c *capture.Capture, reason error) error {
	d := r.Database
	wrong, rewritten := errors.AsType[*capture.Rewritten](reason)
	switch reconcile.DecidePrimary(d.ObserveCaptureError(reason), r.Session.Sole()) {
	case reconcile.ReportDamage:
		d.ReportDamage(wrong.Pages)
		return c.Ignore(ctx, wrong.Pages)
	case reconcile.HandOver:
		return r.handOver(ctx, c, wrong)
	// No other node can take over, so accept whatever the database file now contains. The errors returned here
	// make [Primary.Run] reopen the file.
	case reconcile.Capture:
		if rewritten {
			d.MarkOverwritten(ctx)
			return reason
		}
		if d.LostWAL() {
			r.drainLostWAL(ctx, c)
			return errWALLost
		}
		d.RemoveStaleWAL()
		return errors.Join(reason, d.AwaitReplacement(ctx))
	}
	// Something other than SQLite wrote to the file, so the latest commits may be corrupt. Step down without a
	// switchover, which would send those commits to another node.
	if rewritten {
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	// A switchover would have to read the last commits through this node's open handles on the old database and
	// WAL. If those files are damaged, that is impossible, so step down immediately.
	if d.File.Check() != nil {
		return r.refuse(reason)
	}
	return r.stepDown(ctx, c, r.refuse(reason))
}

// errWALLost indicates that the database's -wal or -shm file was removed or damaged while this node is the only
// voter. No other node can take over, so this node restores the lost WAL's commits from its own transaction
// log.
var errWALLost = errors.New("the -wal or -shm file was removed or damaged; applications must reconnect")

// lostWALWait limits how long drainLostWAL waits for an application's write transaction to finish.
const lostWALWait = 2 * time.Second

// drainLostWAL tries to rescue the last commits after someone has deleted the -wal or -shm file, which this
// process still has open. It appends them to the transaction log and then makes the database read-only.
//
// If it fails, [dbfile.Database.RestoreLostWAL] later tries to save the unlogged commits in the quarantine
// directory.
func (r *Primary) drainLostWAL(ctx context.Context, c *capture.Capture) {
	d := r.Database
	d.Progress.SetState(api.StateRefused, errWALLost)
	if d.File.Check() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lostWALWait)
	defer cancel()
	lock, err := c.Drain(ctx)
	if err == nil {
		err = d.Replica.FenceHeld(ctx, lock)
	}
	if err != nil {
		d.Logger.Debug("cannot capture the last commits of a lost WAL", "database", d.Name, "error", err)
	}
}

// refuse sets the database's status to "refused", logs why another node must become primary, and returns an
// error that wraps [dbfile.ErrDisplaced].
func (r *Primary) refuse(reason error) error {
	d := r.Database
	err := fmt.Errorf("%w: %w", dbfile.ErrDisplaced, reason)
	d.Progress.SetState(api.StateRefused, err)
	d.Logger.Error("handing over the primary role because this node's file is no longer the database", "database", d.Name,
		"path", d.Path, "reason", reason)
	return err
}

// handOver tries a switchover because the database file has damaged pages. A node can repair its file only
// after it stops being primary.
//
// The result is an error, which ends this node's term, if a repair will be possible from the new primary or
// from the local transaction log. Otherwise this node stays primary and tolerates the damage.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	// Reading commits from the WAL has stopped because wrong.Pages are damaged. Make the reader ignore that
	// damage, so that new commits still reach the followers during the switchover.
	if err := c.Ignore(ctx, wrong.Pages); err != nil {
		return err
	}
	d.ReportDamage(wrong.Pages)
	failed := r.Session.HandOver(ctx)
	if failed == nil || d.InLog(wrong.Pages) {
		return errors.Join(r.refuse(wrong), d.Replica.NoteOdd())
	}
	d.Logger.Warn("no other node can take over as primary and repair this node's file", "database", d.Name, "error", failed)
	return nil
}

// stepDown tries a switchover because this node's database file was deleted or replaced. This node still has
// the old WAL open, so it can read the last commits and send them to its successor.
//
// stepDown gives up after a timeout, or if those commits may be corrupt. It then returns err with details
// added, and the caller must stop acting as primary.
func (r *Primary) stepDown(ctx context.Context, c *capture.Capture, err error) error {
	d, wait := r.Database, backoff.MinDelay
	for began := time.Now(); ctx.Err() == nil; wait = backoff.Wait(ctx, wait) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		// Read any new commits from the WAL, which also checks the database file. If something other than
		// SQLite wrote to the file, give up: the commits may be corrupt and must not reach another node.
		switch _, ferr := c.Flush(ctx); {
		case errors.Is(ferr, capture.ErrRewritten):
			return errors.Join(err, ferr, d.Replica.NoteOdd())
		// The database file was replaced, so the remaining commits may be corrupt. Give up instead of passing
		// them to another node.
		case errors.Is(ferr, capture.ErrReplaced):
			return errors.Join(err, ferr)
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// The database file was deleted or replaced, and no other node took over in time. Applications may
			// still have the old file open. Append its last commits to the transaction log and make it
			// read-only, so that further writes fail instead of being lost.
			if lock, lerr := c.Drain(ctx); lerr != nil || d.Replica.FenceHeld(ctx, lock) != nil {
				d.Logger.Warn("an application may still be writing to the deleted database file", "database", d.Name,
					"path", d.Path)
			}
			return fmt.Errorf("%w; no other node could take over: %w", err, failed)
		}
		d.Logger.Warn("no other node can take over yet", "database", d.Name, "error", failed, "retry_in", wait)
	}
	return context.Cause(ctx)
}
