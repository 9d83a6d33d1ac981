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

// displaced reports whether capture stopped because the file was replaced or modified outside SQLite.
func displaced(err error) bool {
	return errors.Is(err, capture.ErrReplaced) || errors.Is(err, capture.ErrRewritten)
}

// handleDisplaced reacts to a database file that was replaced or modified outside SQLite, after capture has
// stopped with the error reason. [reconcile.DecidePrimary] chooses the reaction. handleDisplaced returns
// nil if capture can continue.
func (r *Primary) handleDisplaced(ctx context.Context, c *capture.Capture, reason error) error {
	d := r.Database
	wrong, rewritten := errors.AsType[*capture.Rewritten](reason)
	switch reconcile.DecidePrimary(d.ObserveCaptureError(reason), r.Session.Sole()) {
	case reconcile.ReportDamage:
		d.ReportDamage(wrong.Pages)
		return c.Ignore(ctx, wrong.Pages)
	case reconcile.HandOver:
		return r.handOver(ctx, c, wrong)
	case reconcile.Capture: // This node is the only voter, so it stays primary. Return an error, so that Run reopens the file.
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
	// Do not hand the latest commits to another node: they may depend on pages that were written outside
	// SQLite.
	if rewritten {
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	// The WAL is unusable, so its last commits cannot be captured. End the term without trying to hand them to
	// another node.
	if d.File.Check() != nil {
		return r.refuse(reason)
	}
	return r.stepDown(ctx, c, r.refuse(reason))
}

// errWALLost stops capture on a sole voter whose -wal or -shm file was removed or damaged. The commits in
// that WAL must then be restored from the node's log.
var errWALLost = errors.New("the -wal or -shm file was removed or damaged; applications must reconnect")

// lostWALWait limits how long drainLostWAL waits for a write transaction.
const lostWALWait = 2 * time.Second

// drainLostWAL logs the commits that are still readable in a WAL that was removed or damaged, and then
// fences the database. If it fails, those commits are quarantined later.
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

// handOver tries to make another node primary, so that the damaged pages in this node's file can be repaired.
// If that succeeds, or if the local log has those pages, handOver returns an error that ends this node's term
// as primary. Otherwise this node stays primary and capture skips the damaged pages.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	if err := c.Ignore(ctx, wrong.Pages); err != nil { // skip the damaged pages so that capture of the others continues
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

// stepDown tries to make another node primary after this node's file was replaced. The new primary still
// receives the commits to the old file, because capture holds that file's WAL open. If no node takes over in
// time, stepDown returns an error that wraps err, and the caller must end its term as primary.
func (r *Primary) stepDown(ctx context.Context, c *capture.Capture, err error) error {
	d, wait := r.Database, backoff.MinDelay
	for began := time.Now(); ctx.Err() == nil; wait = backoff.Wait(ctx, wait) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		// Give up the switchover: the file was modified outside SQLite, so its last commits must not reach
		// another node.
		switch _, ferr := c.Flush(ctx); {
		case errors.Is(ferr, capture.ErrRewritten):
			return errors.Join(err, ferr, d.Replica.NoteOdd())
		case errors.Is(ferr, capture.ErrReplaced): // The remaining commits may mix pages of both files.
			return errors.Join(err, ferr)
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// Capture the old file's remaining commits and fence it, so that applications that still have it open get
			// an error.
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
