package capture

import (
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// autoCheckpoint is the WAL length in frames from which SQLite checkpoints after every commit.
	autoCheckpoint = 1000
	// restartChances is the number of checkpoints without a restart after which further ones are postponed.
	restartChances = 3
	// burstGap ends a burst of commits. An explicit checkpoint stops all commits, so it is postponed no longer.
	burstGap = 10 * time.Millisecond
)

// limiter chooses the mark of capture's read lock, beyond which checkpoints do not copy. There is normally no limit,
// with two exceptions:
//
//   - With Config.NeedsPreviousPages, the first checkpoint of each WAL stops at the last captured frame. Capture
//     completes it. This starts halfway to the automatic checkpoint, because an explicit checkpoint of a short WAL
//     should not be cut short.
//   - If the WAL does not restart after a checkpoint, SQLite runs another after every commit, each with two fsyncs.
//     During a burst of commits, the limiter then postpones checkpoints for Config.CheckpointFrames at a time.
type limiter struct {
	salt           sqlitefile.Salt
	frames, copied uint32 // at the previous call
	lastCommit     time.Time
	checkpoints    int    // checkpoints of this long WAL since the last postponement
	postponedAt    uint32 // the limit while checkpoints are postponed, or 0
}

// next returns the limit for a WAL that is captured up to h.MaxFrame and checkpointed up to copied.
func (k *limiter) next(cfg *Config, h sqlitefile.IndexHeader, copied uint32, deltas bool, now time.Time) uint32 {
	if h.Salt != k.salt {
		*k = limiter{salt: h.Salt}
	}
	if h.MaxFrame != k.frames {
		k.lastCommit = now
	}
	if copied != k.copied && copied >= longWAL {
		k.checkpoints++
	}
	k.frames, k.copied = h.MaxFrame, copied
	// A forced restart must find little left to copy.
	postpone := now.Sub(k.lastCommit) < burstGap && copied < h.MaxFrame && h.MaxFrame < cfg.ForceFrames
	switch {
	case k.postponedAt > 0 && (!postpone || h.MaxFrame-k.postponedAt >= cfg.CheckpointFrames):
		k.postponedAt, k.checkpoints = 0, 0
	case k.postponedAt == 0 && postpone && k.checkpoints >= restartChances:
		k.postponedAt = h.MaxFrame
	}
	switch {
	case cfg.NoCheckpoint:
		return noLimit
	case k.postponedAt > 0:
		return k.postponedAt
	case deltas && copied == 0 && h.MaxFrame >= autoCheckpoint/2 && h.MaxFrame < cfg.CheckpointFrames:
		return h.MaxFrame
	}
	return noLimit
}

// limitLocked returns the mark that capture's read lock should have, once everything up to h is captured.
func (c *Capture) limitLocked(h sqlitefile.IndexHeader, copied uint32) uint32 {
	cfg := c.cfg
	cfg.ForceFrames = c.forceFrames()
	limit := c.limiter.next(&cfg, h, copied, copied < h.MaxFrame && c.sendsDeltas(), time.Now())
	if c.hold.strict = c.cfg.KeepsPreviousPages(); c.hold.strict {
		limit = min(limit, h.MaxFrame)
	}
	c.limit.Store(limit)
	return limit
}

// forceFrames returns the WAL length from which a restart is forced. It is lower with Config.KeepsPreviousPages, which
// keeps the application's own checkpoints from completing.
func (c *Capture) forceFrames() uint32 {
	if c.cfg.KeepsPreviousPages() {
		return c.cfg.ForceFrames / 4
	}
	return c.cfg.ForceFrames
}

func (c *Capture) sendsDeltas() bool { return !c.cfg.NoCheckpoint && c.cfg.NeedsPreviousPages() }
