package capture

import "time"

const (
	largeCommit = 100 // commits count as large if they average at least this many pages
	// WAL length in frames at which the application may checkpoint even during a bulk load
	loadFrames = 4000
	loadPause  = 50 * time.Millisecond // time without commits that ends a bulk load
)

// bulkLoad detects a run of consecutive large transactions.
type bulkLoad struct {
	large     int       // number of consecutive shipped transactions whose commits were large
	idleSince time.Time // when polls began to find nothing; zero if the last poll found work
}

// noteCapture records the size of a shipped transaction.
func (l *bulkLoad) noteCapture(commits, pages int) {
	large := pages >= commits*largeCommit
	if !large || l.paused() {
		l.large = 0
	}
	if large {
		l.large++
	}
}

// notePoll records whether a poll was idle.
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

// holdCheckpointsLocked holds the checkpoint lock during a bulk load and releases it otherwise. Without
// this, the application would checkpoint after each large commit and wait for two fsyncs each time. frames
// is the current length of the WAL.
func (c *Capture) holdCheckpointsLocked(frames uint32) error {
	loads := c.load.active() && !c.cfg.NoCheckpoint && frames < loadFrames
	switch {
	case loads == c.db.HoldsCheckpoints():
		return nil
	case loads:
		return c.db.HoldCheckpoints()
	// Release the checkpoint lock at a later poll instead of waiting for our running checkpoint, which triggers
	// a poll when it finishes.
	case c.ckpt.running():
		return nil
	}
	return c.db.AllowCheckpoints()
}
