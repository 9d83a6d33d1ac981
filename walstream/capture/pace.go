package capture

import (
	"time"

	"github.com/lsnode/lsnode/walstream/filewatch"
)

// Poll delays for when a writer or checkpointer is still in progress. The wal-index is updated after the
// last file write, so no notification announces the update. The delay is the time since the last activity
// divided by delayDivisor, clamped to these limits.
const (
	soonest      = 50 * time.Microsecond
	latestWriter = 100 * time.Millisecond
	latestOther  = 20 * time.Millisecond
	part         = 4
	unwatched    = 5 * time.Millisecond // poll interval if inotify is unavailable
	restingPolls = 60                   // multiplies Config.Poll for an idle database
)

// Applications checkpoint by themselves at 1,000 frames, which takes a few milliseconds. From longWAL
// frames on, awaitCopied spins for up to longestCopy to catch the end of such a checkpoint.
const (
	longWAL     = 950
	longestCopy = 20 * time.Millisecond
)

// A database is under load if the last loadWindow polls that found commits were at most loadGap apart on
// average. It is then polled without inotify, because each notification slows the application's commit.
const (
	loadGap   = 1500 * time.Microsecond
	loadLooks = 8
)

// An application that commits more than once per fullSpeed is CPU-bound. The poll interval is then
// multiplied by fullSpeedFactor to leave it more CPU time.
const (
	fullSpeed = 100 * time.Microsecond
	rarer     = 4
)

// pacer tracks recent activity to decide when to poll next. Only Run's loop uses it.
type pace struct {
	shortest, poll time.Duration
	interval       time.Duration // current time between polls under load
	lastArm        time.Time
	lastLook       time.Time
	lastName       time.Time
	found          [loadLooks]time.Time // ring buffer of the times at which polls found commits
	finds          int                  // total number of polls that found commits
	since          time.Time            // time of the last notification or commit
	unwatched      bool
}

func newPace(c Config) pace {
	return pace{shortest: c.Interval, interval: c.Interval, poll: c.Poll}
}

func (p *pace) told() { p.since = time.Now() }

// notePoll records a poll and the number of commits that it found.
func (p *pace) looked(commits int) {
	before := p.lastLook
	p.lastLook = time.Now()
	if commits == 0 {
		return
	}
	p.found[p.finds%loadLooks] = p.lastLook
	p.finds++
	p.since, p.interval = p.lastLook, p.shortest
	if p.loaded() && p.lastLook.Sub(before) < time.Duration(commits)*fullSpeed {
		p.interval *= rarer
	}
}

// underLoad reports whether commits are arriving in rapid succession.
func (p *pace) loaded() bool {
	if p.finds < loadLooks {
		return false
	}
	oldest, newest := p.found[p.finds%loadLooks], p.found[(p.finds-1)%loadLooks]
	gap := max(loadGap, p.interval)
	return newest.Sub(oldest) <= loadLooks*gap && p.lastLook.Sub(newest) <= 2*gap
}

func (p *pace) soon(latest time.Duration) time.Duration {
	return min(max(time.Since(p.since)/part, soonest), latest)
}

// arm rearms the watches that have fired, at most once per interval and never under load.
func (p *pace) arm(t *filewatch.Target, warn func(string, ...any)) {
	now := time.Now()
	if p.loaded() || t.Armed() || now.Sub(p.lastArm) < p.interval {
		return
	}
	p.lastArm = now
	err := t.Arm()
	if err != nil && !p.unwatched {
		warn("watch files: looking at them every few milliseconds instead", "error", err)
	}
	p.unwatched = err != nil
}
