package lease

import (
	"slices"
	"time"
)

// The level rises after slowRenewals slow renewals within slowWindow.
const (
	slowRenewals = 3
	slowWindow   = time.Minute
)

// Slow reports whether a renewal that is late by the given delay counts as slow: the renewal interval plus
// the delay exceeds half the lease duration.
func (t Timing) Slow(delay time.Duration) bool { return t.Renewal+delay > t.Lease/2 }

// AfterStall returns the timing level to switch to after a renewal was late by delay at the given level. That
// is the lowest level above the given one whose lease would survive 1.5 times the delay, but at most
// [LevelWAN].
//
// If the delay exceeds even the longest lease, the level rises by only one step. No lease would have survived
// that outage, so it says nothing about the right level.
func AfterStall(level Level, delay time.Duration) Level {
	next := min(level+1, LevelWAN)
	if delay > LevelWAN.Timing().Lease {
		return next
	}
	for ; next < LevelWAN; next++ {
		if t := next.Timing(); delay+delay/2 <= t.Lease-t.Margin-t.Renewal {
			break
		}
	}
	return next
}

// Adapter chooses the level from the delays of one primary's renewals. The level rises when renewals are repeatedly
// slow. It falls by one step when, for a whole quiet period, no renewal would have been slow at the lower level.
type Adapter struct {
	quiet time.Duration
	level Level // the timing level to which quietSince and slow refer
	// quietSince is the start of the period in which the next shorter lease would have sufficed. It restarts
	// when the level changes, and when a renewal would have been slow at the level below.
	quietSince time.Duration
	slow       []slowRenewal // slow renewals within slowWindow, oldest first
}

type slowRenewal struct{ at, delay time.Duration }

// NewAdapter returns an adapter that starts observing at now and lowers the level after the given quiet period.
func NewAdapter(now, quiet time.Duration) *Adapter { return &Adapter{quiet: quiet, quietSince: now} }

// Observe records a renewal that reached a quorum. The delay argument is how much later than planned it did
// so.
func (a *Adapter) Observe(now time.Duration, level Level, delay time.Duration) {
	a.advance(now, level)
	if max(level-1, LevelLAN).Timing().Slow(delay) {
		a.quietSince = now
	}
	if !level.Timing().Slow(delay) {
		return
	}
	// One pause of a host delays both the renewal in flight and the next one. Count slow renewals within half a
	// lease duration as one.
	if n := len(a.slow); n > 0 && now-a.slow[n-1].at < level.Timing().Lease/2 {
		a.slow[n-1].delay = max(a.slow[n-1].delay, delay)
		return
	}
	a.slow = append(a.slow, slowRenewal{now, delay})
}

// Next returns the level that the cluster should have. If that is a higher one, it also returns the longest recent
// delay.
func (a *Adapter) Next(now time.Duration, level Level) (next Level, delay time.Duration) {
	a.advance(now, level)
	switch {
	case len(a.slow) >= slowRenewals:
		for _, s := range a.slow {
			delay = max(delay, s.delay)
		}
		return AfterStall(level, delay), delay
	case level > LevelLAN && now-a.quietSince >= a.quiet:
		return level - 1, 0
	}
	return level, 0
}

// advance drops observations that are too old or belong to another level.
func (a *Adapter) advance(now time.Duration, level Level) {
	if level != a.level {
		a.level, a.quietSince, a.slow = level, now, nil
	}
	a.slow = slices.DeleteFunc(a.slow, func(s slowRenewal) bool { return now-s.at > slowWindow })
}
