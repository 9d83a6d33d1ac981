package database

// This file schedules the truncation of a single voter's WAL that leaves no room for the log; see [dbfile.Reclaim].

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

const (
	// lastingFull is how long the log must have been full. It is trimmed once a second, which often suffices.
	lastingFull = 3 * time.Second
	// maxReclaimDelay limits the exponential backoff between attempts, each of which reads the whole database.
	maxReclaimDelay = 30 * time.Second
	// restFactor extends a delay by a multiple of the failed attempt's duration, which limits the load of a large database.
	restFactor = 4
)

// reclaimSchedule decides when a primary tries to reclaim its WAL's space. The zero value is ready to use.
type reclaimSchedule struct {
	stuckAt    walstream.Position // the end of the log when it was last found full
	stuckSince time.Time
	delay      time.Duration
	next       time.Time // the earliest start of another attempt
	obstacle   error     // the result of the last attempt
}

// lasting notes that the log is full at a position, and reports whether it has been stuck there for lastingFull.
func (s *reclaimSchedule) lasting(now time.Time, at walstream.Position) bool {
	if at != s.stuckAt {
		s.stuckAt, s.stuckSince = at, now
		s.obstacle = nil
	}
	return now.Sub(s.stuckSince) >= lastingFull
}

// attempted postpones the next attempt. A success counts too, because the disk can fill up again immediately.
func (s *reclaimSchedule) attempted(began, now time.Time, result error) {
	if began.Sub(s.next) > maxReclaimDelay {
		s.delay = 0
	}
	s.delay = backoff.Double(s.delay, time.Second, maxReclaimDelay)
	s.next = now.Add(s.delay + restFactor*now.Sub(began))
	s.obstacle = result
}

// reclaimError ends a capture so that its WAL can be truncated.
type reclaimError struct {
	error
	prepared *dbfile.Reclaim
}

// prepareReclaim shows a capture's transient error in the status. If the WAL should now be truncated, it returns the
// prepared attempt. c is nil if capture has ended.
func (r *Primary) prepareReclaim(ctx context.Context, c *capture.Capture, cause error) *dbfile.Reclaim {
	d, began := r.Database, time.Now()
	d.Progress.SetState(api.StatePrimary, cause)
	if !space.Full(cause) || !r.Session.Sole() || !r.reclaims.lasting(began, d.TXLog.Last(d.Name)) {
		return nil
	}
	reclaim, obstacle := d.SoleWAL.PlanReclaim(ctx, cause)
	if obstacle == nil && began.Before(r.reclaims.next) {
		obstacle = r.reclaims.obstacle
	} else if obstacle == nil {
		obstacle = reclaim.Prepare(ctx, c)
		r.reclaims.attempted(began, time.Now(), obstacle)
		if obstacle == nil {
			return reclaim
		}
	}
	if obstacle != nil && !errors.Is(obstacle, dbfile.ErrNothingToReclaim) {
		d.Progress.SetState(api.StatePrimary, fmt.Errorf("%w; cannot truncate the -wal file to make room: %w", cause, obstacle))
	}
	return nil
}

// reclaimAndBegin truncates the WAL, and starts a new capture. While the disk stays full, it retries without closing the
// database, because reopening needs space, and only an open WAL can be rescued if an operator removes it.
func (r *Primary) reclaimAndBegin(ctx context.Context, reclaim *dbfile.Reclaim) (*capture.Capture, error) {
	d := r.Database
	overwrite := &d.SoleWAL.Overwrite
	defer overwrite.Stop()
	var retry backoff.Backoff
	for {
		if reclaim != nil {
			r.truncateWAL(ctx, reclaim)
		}
		if !d.File.AtPath() {
			d.RemoveStaleWAL()
			return nil, errors.Join(capture.ErrReplaced, d.AwaitReplacement(ctx))
		}
		began := time.Now()
		overwrite.Start(d.File)
		c, err := r.beginInTurn(ctx)
		if err != nil && overwrite.Detected() {
			d.MarkOverwritten(ctx)
			return nil, errors.Join(capture.ErrRewritten, err)
		}
		if !space.Full(err) || !r.Session.Sole() {
			return c, err
		}
		delay := retry.Next() + restFactor*time.Since(began)
		d.Logger.Error("commit capture is interrupted; no commits will be missed", "database", d.Name, "error", err, "retry_in", delay)
		if reclaim = r.prepareReclaim(ctx, nil, err); reclaim == nil {
			r.sleepUnlessReplaced(ctx, delay)
		}
		if overwrite.Detected() {
			d.MarkOverwritten(ctx)
			return nil, capture.ErrRewritten
		}
		if ctx.Err() != nil {
			return nil, err
		}
	}
}

// truncateWAL only logs a failure, because capture must start again either way.
func (r *Primary) truncateWAL(ctx context.Context, reclaim *dbfile.Reclaim) {
	d := r.Database
	if err := reclaim.Truncate(ctx); err != nil {
		d.Logger.Warn("cannot truncate the WAL to make room for the log", "database", d.Name, "error", err)
		return
	}
	d.Logger.Warn("checkpointed and truncated the WAL to make room for the log; a scan finds its last commits", "database", d.Name)
}

// sleepUnlessReplaced sleeps until the delay has passed, a file has left its path or was overwritten, or ctx is done.
func (r *Primary) sleepUnlessReplaced(ctx context.Context, delay time.Duration) {
	d := r.Database
	for end := time.Now().Add(delay); backoff.Sleep(ctx, backoff.MinDelay); {
		if replaced, _ := d.File.Replaced(); replaced || d.SoleWAL.Overwrite.Detected() || !time.Now().Before(end) {
			return
		}
	}
}
