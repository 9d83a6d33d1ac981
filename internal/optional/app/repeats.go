package app

import (
	"net/http"
	"sync"
	"time"
)

const (
	// A period of listed reads ends when it has both this duration and this many reads.
	readPeriod     = time.Minute
	minPeriodReads = 10
	// failingPeriods is the number of consecutive periods in which the primary must have served most reads, so that a
	// cache that is cold after a deploy causes no notice.
	failingPeriods = 3
	// repeatsExpiry is how long the evidence lasts after the last read that only the primary could serve.
	repeatsExpiry = 5 * time.Minute
)

// repeatsRemedy is the advice for [Proxies.readsNeedPrimary].
const repeatsRemedy = "read the application's log there; if the pages write, for example to a cache or a session, " +
	"store that data elsewhere, or remove their paths from --proxy-replica-paths"

// listedReads observes how many reads of --proxy-replica-paths fail on this node and then succeed on the primary. It is
// safe for concurrent use.
type listedReads struct {
	mu             sync.Mutex
	began          time.Time // the start of the current period
	all, byPrimary int       // the reads in that period
	failing        int       // the number of consecutive periods in which the primary has served most reads
	lastByPrimary  time.Time
}

// record counts a read, and reports whether needPrimary has become true.
func (l *listedReads) record(now time.Time, byPrimary bool) (began bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.lastByPrimary) >= repeatsExpiry {
		l.began = now
		l.all, l.byPrimary, l.failing = 0, 0, 0
	}
	l.all++
	if byPrimary {
		l.byPrimary++
		l.lastByPrimary = now
	}
	if now.Sub(l.began) < readPeriod || l.all < minPeriodReads {
		return false
	}
	if 2*l.byPrimary > l.all {
		l.failing++
	} else {
		l.failing = 0
	}
	l.began = now
	l.all, l.byPrimary = 0, 0
	return l.failing == failingPeriods
}

// needPrimary reports whether the primary has had to serve most reads for minutes.
func (l *listedReads) needPrimary(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failing >= failingPeriods && now.Sub(l.lastByPrimary) < repeatsExpiry
}

// readServed counts a listed read for which the client has received the local application's response.
func (p *Proxies) readServed() { p.recordRead(false) }

// readRepeated counts a repeated read. A page that fails on the primary too says nothing about this follower.
func (p *Proxies) readRepeated(status int) {
	p.Databases.Metrics.ProxyRepeats.Inc()
	p.recordRead(status < http.StatusInternalServerError && status != http.StatusBadRequest)
}

func (p *Proxies) recordRead(byPrimary bool) {
	if p.reads.record(time.Now(), byPrimary) {
		p.Shared.Logger.Warn("for minutes, most reads have failed on this node, and the primary has served them; " +
			repeatsRemedy)
	}
}

// readsNeedPrimary reports whether, for minutes, most reads of --proxy-replica-paths have failed on this follower and then
// succeeded on the primary.
func (p *Proxies) readsNeedPrimary() bool {
	return p.Roles.Session() == nil && p.reads.needPrimary(time.Now())
}
