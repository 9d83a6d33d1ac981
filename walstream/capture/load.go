package capture

import "time"

const (
	largeCommit = 100                   // average pages per commit that count as large
	loadFrames  = 4000                  // WAL length at which the application may checkpoint again
	loadPause   = 50 * time.Millisecond // time without commits that ends a bulk load
)

// bulkLoad detects a run of consecutive large transactions.
type load struct {
	large int       // consecutive captures that found large commits
	idle  time.Time // when polls began to find nothing; zero if the last poll found work
}

// noteCapture records the size of a shipped transaction.
func (l *load) captured(commits, pages int) {
	large := pages >= commits*largeCommit
	if !large || l.paused() {
		l.large = 0
	}
	if large {
		l.large++
	}
}

// notePoll records whether a poll was idle.
func (l *load) looked(idle bool) {
	switch {
	case !idle:
		l.idle = time.Time{}
	case l.idle.IsZero():
		l.idle = time.Now()
	}
}

func (l *load) paused() bool { return !l.idle.IsZero() && time.Since(l.idle) > loadPause }

// active reports whether a bulk load is in progress.
func (l *load) on() bool { return l.large > 1 && !l.paused() }

// holdCheckpointsLocked holds the checkpoint lock during a bulk load and releases it otherwise. Without
// this, the application would checkpoint after each large commit and wait for two fsyncs each time. frames
// is the current length of the WAL.
func (c *Capture) spareLoadLocked(frames uint32) error {
	loads := c.load.on() && !c.cfg.NoCheckpoint && frames < loadFrames
	switch {
	case loads == c.db.HoldsCheckpoints():
		return nil
	case loads:
		return c.db.HoldCheckpoints()
	case c.ckpt.running(): // it wakes the loop when it finishes
		return nil
	}
	return c.db.AllowCheckpoints()
}
