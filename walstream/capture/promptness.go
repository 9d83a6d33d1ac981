package capture

import (
	"sync"
	"time"
)

// maxDelay is how long after a commit capture may read it, and still date it with the time of that read.
const maxDelay = 2 * time.Second

// promptness decides whether the commits that capture reads are recent. They can be old after a start, after a Sink that
// failed or blocked, and after the process was suspended. It is safe for concurrent use.
//
// A commit is newer than the start of the last poll that shipped everything. An idle database is polled rarely, so the
// wait for a notification counts too: a commit would have ended it.
type promptness struct {
	mu        sync.Mutex
	caughtUp  time.Time // all commits before this time are shipped; zero if there is no such time
	waitUntil time.Time // the end of the last wait for a notification, or its planned end while it lasts
}

// noteCaughtUp records that all commits before the given time are shipped.
func (p *promptness) noteCaughtUp(at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.caughtUp = at
}

// beginWait records a wait of at most d. It counts from the start of the last poll, because the notification for a commit
// during a slow poll arrives before the wait.
func (p *promptness) beginWait(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waitUntil = p.caughtUp.Add(d)
}

// endWait ends the wait, unless it has ended already.
func (p *promptness) endWait(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Before(p.waitUntil) {
		p.waitUntil = now
	}
}

// holds reports whether every unshipped commit is at most maxDelay old. stalled is the last time at which notifications
// were held up.
func (p *promptness) holds(now, stalled time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	recent := func(t time.Time) bool { return now.Sub(t) <= maxDelay }
	justNotified := recent(p.waitUntil) && !recent(stalled)
	return recent(p.caughtUp) || justNotified
}

// lastStall returns the last time at which the notifications for Run were held up, or zero.
func (c *Capture) lastStall() time.Time {
	if w := c.watcher.Load(); w != nil {
		return w.LastStall()
	}
	return time.Time{}
}
