package capture

import "time"

const (
	largeCommit = 100 // commits count as large if they average at least this many pages
	// loadFrames limits the WAL during a bulk load. The application's checkpoints are suppressed for speed
	// until the WAL has this many frames.
	loadFrames = 4000
	loadPause  = 50 * time.Millisecond // time without commits that ends a bulk load
)

// bulkLoad detects a run of consecutive large transactions.
type bulkLoad struct {
	// large counts consecutive shipments whose commits averaged at least largeCommit pages.
	large     int
	idleSince time.Time // when polls of the WAL began to find nothing new; zero if the last poll found work
}

// noteCapture records the size of one shipment of commits. Several large shipments in quick succession indicate
// a bulk load.
func (l *bulkLoad) noteCapture(commits, pages int) {
	large := pages >= commits*largeCommit
	if !large || l.paused() {
		l.large = 0
	}
	if large {
		l.large++
	}
}

// notePoll records whether a poll of the WAL found nothing to do.
func (l *bulkLoad) notePoll(idle bool) {
	switch {
	case !idle:
		l.idleSince = time.Time{}
	case l.idleSince.IsZero():
		l.idleSince = time.Now()
	}
}

func (l *bulkLoad) paused() bool { return !l.idleSince.IsZero() && time.Since(l.idleSince) > loadPause }

// active reports whether a bulk load is in progress.
func (l *bulkLoad) active() bool { return l.large > 1 && !l.paused() }

// holdCheckpointsLocked holds SQLite's checkpoint lock during a bulk load (a run of large commits). Otherwise
// the application would checkpoint after each large commit and wait for two fsyncs each time. The lock is
// released when the load ends or the WAL grows too long. The argument is the current length of the WAL in
// frames.
func (c *Capture) holdCheckpointsLocked(frames uint32) error {
	loads := c.load.active() && !c.cfg.NoCheckpoint && frames < loadFrames
	switch {
	case loads == c.db.HoldsCheckpoints():
		return nil
	case loads:
		return c.db.HoldCheckpoints()
	// It is time to release the checkpoint lock, but our own checkpoint is still running. AllowCheckpoints
	// would block until that checkpoint ends, so leave the release to a later call of this method.
	case c.ckpt.running():
		return nil
	}
	return c.db.AllowCheckpoints()
}
