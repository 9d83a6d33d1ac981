package dbfile

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// ActivityWindow is how long a database counts as active after a commit. The statistics of an active database
// are refreshed more often, because a checkpoint may follow the commit and change them.
const ActivityWindow = 15 * time.Second

// RefreshStats updates the metrics, and the WAL size shown in the status. It does nothing if another goroutine
// holds the d.content mutex.
func (d *Database) RefreshStats() {
	if !d.content.TryLock() {
		return
	}
	defer d.content.Unlock()
	if !d.state.isOpen() {
		d.Progress.SetWAL(0)
		return
	}
	d.updateMetricsLocked()
	if bytes, err := d.File.WALBytes(); err == nil {
		d.Progress.SetWAL(bytes)
	}
}

// longWALFrames is a length at which the primary has tried several times to restart its WAL.
const longWALFrames = 4000

// reportedStats holds the counter values that were last exported as metrics, so that each update adds only the
// increase. The counters restart from zero when their source is reopened.
type reportedStats struct {
	capture capture.Stats
	replica apply.Stats
	hold    time.Duration // longest time that any capture has held the write lock
	// keptSince is when the primary's WAL was first seen to be long and not checkpointed, or zero.
	keptSince time.Time
}

// updateMetricsLocked updates the metrics with the work that d.capture and d.replica have done since the last
// call. Call it before closing either of them, or their latest counts are lost. The caller holds the d.content
// mutex.
func (d *Database) updateMetricsLocked() {
	if c := d.capture; c != nil {
		now, was := c.Stats(), d.reportedStats.capture
		d.Counts.CapturedCommits.Add(float64(now.Commits - was.Commits))
		d.Counts.CapturedTxns.Add(float64(now.Transactions - was.Transactions))
		d.Counts.CapturedPages.Add(float64(now.Pages - was.Pages))
		d.Counts.CapturedBytes.Add(float64(now.Pages-was.Pages) * float64(d.File.PageSize()))
		d.Counts.Checkpoints.Add(float64(now.Checkpoints - was.Checkpoints))
		d.Counts.CheckpointTime.Add((now.Copying - was.Copying).Seconds())
		d.Counts.HoldTime.Add((now.Held - was.Held).Seconds())
		d.Counts.Restarts.Add(float64(now.Restarts - was.Restarts))
		d.Counts.ForcedRestarts.Add(float64(now.Forced - was.Forced))
		d.reportedStats.hold = max(d.reportedStats.hold, now.LongestHold)
		d.Counts.LongestHold.Set(d.reportedStats.hold.Seconds())
		d.reportedStats.capture = now
		if now.Restarts != was.Restarts {
			d.reportedStats.keptSince = time.Time{}
		}
	}
	if d.state.isOpen() {
		now, was := d.replica.Stats(), d.reportedStats.replica
		d.Counts.Checkpoints.Add(float64(now.Checkpoints - was.Checkpoints))
		d.Counts.CheckpointTime.Add((now.Copying - was.Copying).Seconds())
		d.Counts.PauseTime.Add((now.Paused - was.Paused).Seconds())
		d.Counts.Restarts.Add(float64(now.Restarts - was.Restarts))
		d.Counts.PostponedRestarts.Add(float64(now.Kept - was.Kept))
		// A replica notes its failed restarts. On the primary, applications checkpoint too, so the WAL itself is watched.
		since := now.KeptSince
		if d.capture == nil || now.Frames < longWALFrames || now.Copied >= now.Frames {
			d.reportedStats.keptSince = time.Time{}
		} else if d.reportedStats.keptSince.IsZero() {
			d.reportedStats.keptSince = time.Now()
		}
		if d.capture != nil {
			since = d.reportedStats.keptSince
		}
		d.Counts.RestartPostponedFor.Set(0)
		if !since.IsZero() {
			d.Counts.RestartPostponedFor.Set(time.Since(since).Seconds())
		}
		d.reportedStats.replica = now
	}
}

// countApplied updates the metrics for a transaction that was applied, or rejected because of a checksum
// mismatch.
func (d *Database) countApplied(pre, post walstream.Position, err error) {
	switch {
	case err == nil:
		d.Counts.AppliedTxns.Inc()
		d.Counts.AppliedCommits.Add(float64(post.TXID - min(pre.TXID, post.TXID)))
	case errors.Is(err, apply.ErrChecksum):
		d.Counts.Mismatches.Inc()
	}
}

// scan compares the whole snapshot with the checksum table.
func (d *Database) scan(ctx context.Context, snapshot *sqlitedb.Snapshot) (*capture.Difference, error) {
	d.Counts.Scans.Inc()
	d.Pacer.watchScan(ctx, snapshot, !d.replica.Fenced())
	return capture.Scan(ctx, snapshot, d.Table)
}
