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
	// In this case the node is the only voter, so it stays primary. It still returns an error, because Run
	// reacts to the error by reopening the file and retrying.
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
	// Something other than SQLite wrote to the file, and the latest commits may be based on that foreign
	// content. End the term without a switchover, which would send those commits to another node.
	if rewritten {
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	// If the WAL is unusable, its last commits cannot be read. A switchover could not pass them to the next
	// primary, so end this node's term without attempting one.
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

// drainLostWAL saves the last commits after the -wal or -shm file was removed, reading through the files that
// are still open. It appends the commits to the transaction log and makes the database read-only. It skips both
// steps if the open files are damaged. Commits that it does not save are left for the later recovery to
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

// handOver tries to make another node primary, because this node can repair the damaged pages in its file only
// after it steps down. If the switchover succeeds, handOver returns an error that ends this node's term. It
// does the same if the local transaction log can supply those pages for the repair. Otherwise this node stays
// primary and tolerates the damaged pages.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	// Keep reading new commits from the WAL despite the damaged pages.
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
// the old file's WAL open, so it can send the remaining commits to its successor. If the switchover is
// abandoned, stepDown returns an error that wraps err, and the caller must end its term as primary.
func (r *Primary) stepDown(ctx context.Context, c *capture.Capture, err error) error {
	d, wait := r.Database, backoff.MinDelay
	for began := time.Now(); ctx.Err() == nil; wait = backoff.Wait(ctx, wait) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		// Read the latest commits before retrying. If that shows that the file was modified outside SQLite,
		// abandon the switchover. The commits may be based on foreign content and must not reach another node.
		switch _, ferr := c.Flush(ctx); {
		case errors.Is(ferr, capture.ErrRewritten):
			return errors.Join(err, ferr, d.Replica.NoteOdd())
		case errors.Is(ferr, capture.ErrReplaced): // The remaining commits may mix pages of the old database file and its replacement.
			return errors.Join(err, ferr)
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// No node took over in time. Save the remaining commits of the file that was replaced, and make
			// that file read-only. Applications that still have it open then get an error when they write.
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
