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

// handOverWithin is the default for [Session.HandOverWithin]: how long a primary whose file was replaced
// tries to switch over before it ends its term without a successor.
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
	// This node is the only voter, so it must stay primary and continue with whatever the file now contains.
	// Return an ordinary error, which makes [Primary.Run] reopen the file and retry.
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
	// Something other than SQLite wrote to the file, so the latest commits may be corrupt. They must not reach
	// another node. A switchover would send them, so stop being primary without one.
	if rewritten {
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	// This node must stop being primary. Normally it does so by a switchover, which passes its last commits to
	// the next primary. That is pointless if the WAL is unusable, because those commits cannot be read.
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

// drainLostWAL rescues the last commits after someone has deleted the -wal or -shm file. This process still has
// the deleted files open, so it can copy the commits to the transaction log. It then makes the database
// read-only.
//
// If the open files are damaged, it does neither. Any commits that it cannot rescue are left for recovery to
// quarantine.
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

// handOver responds to damaged pages in the primary's database file. A node cannot repair its file while it is
// primary, so handOver tries a switchover.
//
// It returns an error, which ends this node's time as primary, if a repair is then possible. That is the case
// if another node took over, or if this node's own transaction log has good copies of the pages. Otherwise the
// node stays primary and tolerates the damage.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	// Damaged pages in the database file have interrupted replication. Tell the WAL reader to ignore those
	// pages, so that new commits are still replicated.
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

// stepDown tries to make another node primary after this node's database file was replaced. This node still has
// the old file's WAL open, so it can send the last commits to its successor.
//
// If no node takes over in time, or the last commits prove unsafe to send, stepDown gives up. It returns the
// given error with details added, and the caller must stop acting as primary.
func (r *Primary) stepDown(ctx context.Context, c *capture.Capture, err error) error {
	d, wait := r.Database, backoff.MinDelay
	for began := time.Now(); ctx.Err() == nil; wait = backoff.Wait(ctx, wait) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		// Before the next switchover attempt, read any new commits from the WAL. That may reveal that something
		// other than SQLite wrote to the database file. In that case give up: the commits may be corrupt and
		// must not reach another node.
		switch _, ferr := c.Flush(ctx); {
		case errors.Is(ferr, capture.ErrRewritten):
			return errors.Join(err, ferr, d.Replica.NoteOdd())
		// The database file was replaced, so commits not yet read from the WAL may mix pages of the old and the
		// new file.
		case errors.Is(ferr, capture.ErrReplaced):
			return errors.Join(err, ferr)
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// The switchover has timed out. The database file was replaced on disk, but applications may still
			// be writing to the old one. Log the old file's last commits and make it read-only, so that further
			// writes fail instead of being lost.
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
