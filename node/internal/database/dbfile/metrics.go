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

// Moved tells whether the database has moved within the last seconds. It is
// called by upkeep alone.
func (d *Database) Moved() bool {
	if pos := d.TXLog.Last(d.Name); pos != d.stood {
		d.stood, d.movedAt = pos, time.Now()
	}
	return time.Since(d.movedAt) < Settling
}

// Settling is how long after a commit the WAL may still be checkpointed.
const Settling = 15 * time.Second

// ReadFigures takes the length of the WAL into the status, unless the database
// is busy with something long.
func (d *Database) ReadFigures() {
	if !d.content.TryLock() {
		return
	}
	defer d.content.Unlock()
	if d.opened == nil {
		d.Progress.SetWAL(0)
		return
	}
	d.countLocked()
	if bytes, err := d.File.WALBytes(); err == nil {
		d.Progress.SetWAL(bytes)
	}
}

// counted is what the metrics have of the figures of a capture and a replica,
// which both begin at zero when they are made.
type counted struct {
	capture capture.Stats
	replica apply.Stats
	hold    time.Duration // the longest of all captures
}

// countLocked brings the metrics up to what capture and replica have done. It
// holds content. It is called before either is closed as well.
func (d *Database) countLocked() {
	if c := d.capture; c != nil {
		now, was := c.Stats(), d.counted.capture
		d.Counts.CapturedCommits.Add(float64(now.Commits - was.Commits))
		d.Counts.CapturedTxns.Add(float64(now.Transactions - was.Transactions))
		d.Counts.CapturedPages.Add(float64(now.Pages - was.Pages))
		d.Counts.CapturedBytes.Add(float64(now.Pages-was.Pages) * float64(d.File.PageSize()))
		d.Counts.Checkpoints.Add(float64(now.Checkpoints - was.Checkpoints))
		d.Counts.CheckpointTime.Add((now.Copying - was.Copying).Seconds())
		d.Counts.HoldTime.Add((now.Held - was.Held).Seconds())
		d.Counts.Restarts.Add(float64(now.Restarts - was.Restarts))
		d.Counts.ForcedRestarts.Add(float64(now.Forced - was.Forced))
		d.counted.hold = max(d.counted.hold, now.LongestHold)
		d.Counts.LongestHold.Set(d.counted.hold.Seconds())
		d.counted.capture = now
	}
	if d.opened != nil {
		now, was := d.Replica.Stats(), d.counted.replica
		d.Counts.Checkpoints.Add(float64(now.Checkpoints - was.Checkpoints))
		d.Counts.CheckpointTime.Add((now.Copying - was.Copying).Seconds())
		d.Counts.PauseTime.Add((now.Paused - was.Paused).Seconds())
		d.Counts.Restarts.Add(float64(now.Restarts - was.Restarts))
		d.Counts.KeptRestarts.Add(float64(now.Kept - was.Kept))
		d.Counts.KeptFor.Set(0)
		if !now.KeptSince.IsZero() {
			d.Counts.KeptFor.Set(time.Since(now.KeptSince).Seconds())
		}
		d.counted.replica = now
	}
}

// countApplied counts a transaction that was applied, or that was not because
// of what the copy would have been after it.
func (d *Database) countApplied(pre, post walstream.Position, err error) {
	switch {
	case err == nil:
		d.Counts.AppliedTxns.Inc()
		d.Counts.AppliedCommits.Add(float64(post.TXID - min(pre.TXID, post.TXID)))
	case errors.Is(err, apply.ErrChecksum):
		d.Counts.Mismatches.Inc()
	}
}

// scan compares the whole file with the table of page checksums.
func (d *Database) scan(ctx context.Context, snapshot *sqlitedb.Snapshot) (*capture.Difference, error) {
	d.Counts.Scans.Inc()
	return capture.Scan(ctx, snapshot, d.Table)
}
