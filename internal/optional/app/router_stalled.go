package app

// This file decides which databases a request does without. One database that cannot be replicated must not stop the others.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// errSkipped means that a wait has ended because its database has stalled meanwhile.
var errSkipped = errors.New("the database has stalled")

// failedFlush records that a running capture has not logged a database's commits for a request.
type failedFlush struct {
	since time.Time
	at    walstream.Position // the end of the log at that time
}

// noteFailedFlush records that a request's flush of a database has failed.
func (r *router) noteFailedFlush(name string) {
	if _, known := r.unloggedSince(name); known {
		return
	}
	// The position comes first, so that it changes as soon as capture makes any progress.
	at := r.Shared.TXLog.Last(name)
	if d := r.captured(name); d != nil && d.Capture.Behind() {
		r.failedFlushes.Store(name, failedFlush{time.Now(), at})
	}
}

// unloggedSince returns since when a running capture is known to lack commits without logging any, or false.
func (r *router) unloggedSince(name string) (time.Time, bool) {
	value, ok := r.failedFlushes.Load(name)
	if !ok {
		return time.Time{}, false
	}
	failed := value.(failedFlush)
	if d := r.captured(name); d == nil || !d.Capture.Behind() || r.Shared.TXLog.Last(name) != failed.at {
		r.failedFlushes.CompareAndDelete(name, value)
		return time.Time{}, false
	}
	return failed.since, true
}

// unloggedBefore returns the databases whose capture has lacked commits since the given time or longer.
func (r *router) unloggedBefore(cutoff time.Time) (names []string) {
	for key := range r.failedFlushes.Range {
		if since, unlogged := r.unloggedSince(key.(string)); unlogged && !since.After(cutoff) {
			names = append(names, key.(string))
		}
	}
	return names
}

// stalled reports whether a database's commits cannot be confirmed, because its capture or its transfer has stalled. A stalled
// transfer does not count if one copy confirms them, since only that confirmation keeps the standby from taking over without them.
func (r *router) stalled(term *role.Session, name string) bool {
	transferStalled := r.Stalled(term, name) && !r.confirmsLogAlone(term, name)
	return transferStalled || r.captureStalled(name)
}

// captureStalled reports whether a running capture has lacked commits of a database for too long without logging any.
func (r *router) captureStalled(name string) bool {
	since, unlogged := r.unloggedSince(name)
	if !unlogged {
		return false
	}
	d := r.captured(name)
	if d == nil {
		return false
	}
	backlog, _ := d.CaptureBacklog()
	return time.Since(since) > database.StuckAfter+backlog.WorkTime()
}

// skips reports whether reads ignore a database's commits, and writes its earlier commits. That protects the requests for other
// databases, so it does not apply if there are none, or if no quorum could store their commits either.
func (r *router) skips(term *role.Session, name string) bool {
	if !r.stalled(term, name) || r.confirmsFiles(name) {
		return false
	}
	return r.SoleDatabase() != name && term.Barrier.QuorumReachable() && r.QuorumResponds(term)
}

// unlessSkipped calls wait. If one of the databases becomes skipped meanwhile, it cancels that call and returns errSkipped.
func (w *syncWindow) unlessSkipped(ctx context.Context, names []string, wait func(context.Context) error) error {
	waiting, cancel := cancelWhen(ctx, func() bool {
		return slices.ContainsFunc(names, func(name string) bool { return w.skips(w.term, name) })
	})
	defer cancel()
	err := wait(waiting)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return errSkipped
	}
	return err
}
