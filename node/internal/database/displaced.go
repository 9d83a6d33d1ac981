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

// handOverWithin is how long another node is asked to take over from one whose file was
// displaced, unless the term says otherwise. After that it ends by itself.
const handOverWithin = 15 * time.Second

// displaced tells whether a capture has ended since the file is another one, or was written
// to past SQLite.
func displaced(err error) bool {
	return errors.Is(err, capture.ErrReplaced) || errors.Is(err, capture.ErrRewritten)
}

// leave does what is decided about a file that is not the database any more, for which capture has ended. nil: it goes
// on.
func (r *Primary) leave(ctx context.Context, c *capture.Capture, reason error) error {
	d := r.Database
	wrong, rewritten := errors.AsType[*capture.Rewritten](reason)
	switch reconcile.DecidePrimary(d.ObserveCaptureError(reason), r.Session.Sole()) {
	case reconcile.ReportDamage:
		d.ReportDamage(wrong.Pages)
		return c.Ignore(ctx, wrong.Pages)
	case reconcile.HandOver:
		return r.handOver(ctx, c, wrong)
	case reconcile.Capture: // it is opened anew
		if rewritten {
			d.MarkOverwritten(ctx)
			return reason
		}
		d.RemoveStaleWAL()
		return errors.Join(reason, d.AwaitReplacement(ctx))
	}
	if rewritten { // what is committed now may rest on what was written past SQLite
		d.MarkOverwritten(ctx)
		return r.refuse(reason)
	}
	d.RemoveStaleWAL()
	if d.File.Check() != nil { // the last commits cannot be captured, so there is nothing to hand over
		return r.refuse(reason)
	}
	return r.giveWay(ctx, c, r.refuse(reason))
}

// refuse says that another node is to be primary, and why.
func (r *Primary) refuse(reason error) error {
	d := r.Database
	err := fmt.Errorf("%w: %w", dbfile.ErrDisplaced, reason)
	d.Progress.SetState(api.StateRefused, err)
	d.Logger.Error("another node is to be primary, since this one's file is not the database any more", "database", d.Name,
		"path", d.Path, "reason", reason)
	return err
}

// handOver lets another node be primary since pages of this one's file are damaged, so that they can be repaired. If
// none can, the term ends where this node's log has them, and else it goes on.
func (r *Primary) handOver(ctx context.Context, c *capture.Capture, wrong *capture.Rewritten) error {
	d := r.Database
	if err := c.Ignore(ctx, wrong.Pages); err != nil { // they keep nobody from capturing the rest
		return err
	}
	d.ReportDamage(wrong.Pages)
	failed := r.Session.HandOver(ctx)
	if failed == nil || d.InLog(wrong.Pages) {
		return errors.Join(r.refuse(wrong), d.Replica.NoteOdd())
	}
	d.Logger.Warn("no other node can take over, and repair this one's file", "database", d.Name, "error", failed)
	return nil
}

// giveWay lets another node be primary: it has the database, and this one only a file that
// is none of its commits. What was committed to the captured file goes along, since its
// capture still holds the WAL. It returns once the term has ended, or with an error for
// which it has to.
func (r *Primary) giveWay(ctx context.Context, c *capture.Capture, err error) error {
	d, wait := r.Database, backoff.First
	for began := time.Now(); ctx.Err() == nil; wait = backoff.Wait(ctx, wait) {
		failed := r.Session.HandOver(ctx)
		if failed == nil {
			break
		}
		if _, ferr := c.Flush(ctx); errors.Is(ferr, capture.ErrRewritten) { // then its last commits can't go along
			return errors.Join(err, ferr, d.Replica.NoteOdd())
		}
		if time.Since(began) > cmp.Or(r.Session.HandOverWithin, handOverWithin) {
			// Who has the file open that was captured is told, and nothing of it left behind.
			if lock, lerr := c.Drain(ctx); lerr != nil || d.Replica.FenceHeld(ctx, lock) != nil {
				d.Logger.Warn("an application may go on with a file that has no name any more", "database", d.Name, "path", d.Path)
			}
			return fmt.Errorf("%w; no other node could take over: %w", err, failed)
		}
		d.Logger.Warn("no other node can take over yet", "database", d.Name, "error", failed, "retry_in", wait)
	}
	return context.Cause(ctx)
}
