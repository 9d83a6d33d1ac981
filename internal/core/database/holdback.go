package database

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream/apply"
)

const (
	// holdFrames is the WAL length from which a follower stops applying commits for its readers' sake, for one second
	// per holdFrames frames.
	holdFrames = 8000
	maxHold    = 5 * time.Second // well below the lag that counts as a problem
	holdPoll   = 20 * time.Millisecond
)

// holdTime returns how long to stop applying commits so that the WAL can restart, or 0. The arguments describe the
// WAL now and after the previous attempt.
func holdTime(now, last apply.Stats) time.Duration {
	if now.KeptSince.IsZero() || now.Frames < holdFrames {
		return 0
	}
	// If checkpoints have not advanced, one long reader is in the way, and waiting would not help.
	if last.Frames > 0 && now.Restarts == last.Restarts && (now.Copied == last.Copied || now.Frames < last.Frames+last.Frames/4) {
		return 0
	}
	return min(time.Duration(now.Frames)*time.Second/holdFrames, maxHold)
}

// letWALRestart stops applying commits for a while if overlapping readers keep a long WAL from restarting. The WAL must
// stand still for two generations of readers: one until it can be checkpointed, and one until nobody reads it.
//
// A voter continues to log and acknowledge commits, so syncs do not wait. A read replica only queues them, because
// deltas and merges build on the replica's pages.
func (f *Follower) letWALRestart(ctx context.Context) (err error) {
	d := f.Database
	before := d.Replica().Stats()
	limit := holdTime(before, f.lastHold)
	if limit == 0 {
		return nil
	}
	work := f.inbox.work
	if d.ReadReplica {
		work = nil
	}
	resume, poll := d.HoldBack(), time.NewTicker(holdPoll)
	defer poll.Stop()
	for start := time.Now(); err == nil && time.Since(start) < limit && d.Replica().Stats().Restarts == before.Restarts; {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-work:
			err = f.step(ctx)
		case <-poll.C:
		}
	}
	f.lastHold = d.Replica().Stats()
	return errors.Join(err, resume(ctx))
}
