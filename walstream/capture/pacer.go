package capture

import (
	"time"

	"github.com/lsnode/lsnode/walstream/filewatch"
)

// These constants set the poll delay while a writer or checkpointer is in progress. Polling is needed because
// the wal-index is updated after the last file write, so no notification announces the update. The delay is
// the time since the last activity divided by delayDivisor, clamped to the limits below.
const (
	minPollDelay       = 50 * time.Microsecond
	maxWriterDelay     = 100 * time.Millisecond
	maxCheckpointDelay = 20 * time.Millisecond
	delayDivisor       = 4
	unwatchedPoll      = 5 * time.Millisecond // poll interval if inotify is unavailable
	idlePollFactor     = 60                   // an idle database is polled at this multiple of Config.Poll
)

// A WAL can restart only between the end of a checkpoint and the next commit, and only if capture switches its
// read lock in that interval. [Capture.awaitCopied] therefore busy-waits for the checkpoint to end.
//
//   - longWAL is the minimum WAL length, in frames, for busy-waiting. SQLite checkpoints automatically at
//     1,000.
//   - longestCopy is the timeout of each wait.
//   - Between nearCheckpoint and pastCheckpoint frames, a busy database is polled more often, so that a short
//     checkpoint does not fall between two polls.
const (
	nearCheckpoint = 850
	pastCheckpoint = 1050
	longWAL        = 950
	longestCopy    = 20 * time.Millisecond
)

// These constants define when a database is under load: its most recent batches of commits arrived in rapid
// succession. loadWindow is the number of batches considered, and loadGap is the approximate limit on their
// average spacing. Under load, polling replaces inotify, whose notifications slow down commits.
const (
	loadGap    = 1500 * time.Microsecond
	loadWindow = 8
)

// These constants slow down the polling of the WAL to leave a CPU-bound application more CPU time. If the
// average time between commits is less than the fullSpeed constant, the poll interval is multiplied by
// fullSpeedFactor.
const (
	fullSpeed       = 100 * time.Microsecond
	fullSpeedFactor = 4
)

// pacer tracks recent activity to decide when to poll the WAL next. Only Run's loop uses it.
type pacer struct {
	minInterval, poll time.Duration
	interval          time.Duration // current time between polls under load
	lastArm           time.Time
	lastPoll          time.Time
	lastPathCheck     time.Time
	found             [loadWindow]time.Time // ring buffer of the times at which polls found commits
	finds             int                   // total number of polls that found commits
	lastActivity      time.Time             // time of the last notification or commit
	unwatched         bool
}

func newPacer(c Config) pacer {
	return pacer{minInterval: c.Interval, interval: c.Interval, poll: c.Poll}
}

func (p *pacer) noteEvent() { p.lastActivity = time.Now() }

// notePoll records a poll and the number of commits that it found.
func (p *pacer) notePoll(commits int) {
	before := p.lastPoll
	p.lastPoll = time.Now()
	if commits == 0 {
		return
	}
	p.found[p.finds%loadWindow] = p.lastPoll
	p.finds++
	p.lastActivity, p.interval = p.lastPoll, p.minInterval
	if p.underLoad() && p.lastPoll.Sub(before) < time.Duration(commits)*fullSpeed {
		p.interval *= fullSpeedFactor
	}
}

// underLoad reports whether commits are arriving in rapid succession.
func (p *pacer) underLoad() bool {
	if p.finds < loadWindow {
		return false
	}
	oldest, newest := p.found[p.finds%loadWindow], p.found[(p.finds-1)%loadWindow]
	gap := max(loadGap, p.interval)
	return newest.Sub(oldest) <= loadWindow*gap && p.lastPoll.Sub(newest) <= 2*gap
}

func (p *pacer) retryDelay(latest time.Duration) time.Duration {
	return min(max(time.Since(p.lastActivity)/delayDivisor, minPollDelay), latest)
}

// checkpointDelay returns the poll delay during another process's checkpoint. It grows more slowly for a long WAL: an
// importer writes its next frame within milliseconds, and restarts the WAL only if capture has read lock 0 by then.
func (p *pacer) checkpointDelay(long bool) time.Duration {
	delay := p.retryDelay(maxCheckpointDelay)
	if long {
		delay = min(delay, max(time.Since(p.lastActivity)/256, time.Millisecond))
	}
	return max(delay, p.interval/4)
}

// arm requests an inotify notification for the next write to the database. It skips the request during heavy
// write load, when polling is cheaper.
func (p *pacer) arm(t *filewatch.Target, warn func(string, ...any)) {
	now := time.Now()
	if p.underLoad() || t.Armed() || now.Sub(p.lastArm) < p.interval {
		return
	}
	p.lastArm = now
	err := t.Arm()
	if err != nil && !p.unwatched {
		warn("cannot watch files; polling every few milliseconds instead", "error", err)
	}
	p.unwatched = err != nil
}
