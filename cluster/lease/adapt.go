package lease

import (
	"slices"
	"time"
)

// The cluster switches to a longer lease (a higher [Level]) after slowRenewals slow lease renewals within
// slowWindow.
const (
	slowRenewals = 3
	slowWindow   = time.Minute
)

// Slow reports whether a renewal that is late by the given delay counts as slow: the renewal interval plus
// the delay exceeds half the lease duration.
func (t Timing) Slow(delay time.Duration) bool { return t.Renewal+delay > t.Lease/2 }

// AfterStall returns the timing level to switch to after a lease renewal was late by the given delay. It picks
// the lowest level above the given one whose lease would survive 1.5 times the delay, but at most [LevelWAN].
//
// If the delay exceeds even the longest lease, the level rises by only one step. No lease would have survived
// such an outage, so the delay says nothing about the right level.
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

// Adapter chooses the lease duration, as a timing [Level], from the delays of one primary's lease renewals. It
// moves to a longer lease when renewals are repeatedly slow. It moves down by one level after a quiet period in
// which no renewal would have been slow for the shorter lease.
type Adapter struct {
	quiet time.Duration
	// level is the timing level that was in force while the adapter collected its current observations.
	level Level
	// quietSince is the start of the period in which renewals have been fast enough for a shorter lease, that
	// of the next lower timing level. It is reset when a renewal is too slow for that lease, and when the
	// timing level changes.
	quietSince time.Duration
	slow       []slowRenewal // slow renewals within slowWindow, oldest first
}

type slowRenewal struct{ at, delay time.Duration }

// NewAdapter returns an adapter that starts observing at the given time. The adapter shortens the lease once
// renewals have been fast for the whole quiet duration.
func NewAdapter(now, quiet time.Duration) *Adapter { return &Adapter{quiet: quiet, quietSince: now} }

// Observe records the delay of a lease renewal: the time from when the renewal was due until a quorum had
// granted it. The level argument is the timing level in force.
func (a *Adapter) Observe(now time.Duration, level Level, delay time.Duration) {
	a.advance(now, level)
	if max(level-1, LevelLAN).Timing().Slow(delay) {
		a.quietSince = now
	}
	if !level.Timing().Slow(delay) {
		return
	}
	// One pause of a host delays both the renewal in flight and the next renewal. So count slow renewals as one
	// if they are less than half a lease duration apart.
	if n := len(a.slow); n > 0 && now-a.slow[n-1].at < level.Timing().Lease/2 {
		a.slow[n-1].delay = max(a.slow[n-1].delay, delay)
		return
	}
	a.slow = append(a.slow, slowRenewal{now, delay})
}

// Next returns the timing level (the lease duration preset) that the cluster should use, given its current
// level. If lease renewals have repeatedly been slow, Next also returns the longest of their delays.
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

// advance forgets the slow renewals that are older than slowWindow. If the cluster's timing level (its lease
// duration preset) has changed, it discards all observations.
func (a *Adapter) advance(now time.Duration, level Level) {
	if level != a.level {
		a.level, a.quietSince, a.slow = level, now, nil
	}
	a.slow = slices.DeleteFunc(a.slow, func(s slowRenewal) bool { return now-s.at > slowWindow })
}
