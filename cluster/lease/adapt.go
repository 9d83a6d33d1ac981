package lease

import (
	"slices"
	"time"
)

// With automatic timing, the cluster switches to a longer lease after slowRenewals slow lease renewals within
// slowWindow. The longest lease is that of [LevelWAN].
const (
	slowRenewals = 3
	slowWindow   = time.Minute
)

// Slow reports whether a renewal that is late by the given delay counts as slow: the renewal interval plus
// the delay exceeds half the lease duration.
func (t Timing) Slow(delay time.Duration) bool { return t.Renewal+delay > t.Lease/2 }

// AfterStall chooses a longer lease after a renewal was late by the given delay. Each [Level] is a preset lease
// duration. AfterStall goes up at least one level, and continues until the lease tolerates 1.5 times the delay.
// It stops at the highest level.
//
// A delay that exceeds even the longest lease is an outage, and says little about the right duration.
// AfterStall then goes up just one level.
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

// Adapter picks one of the preset lease durations ([Level]) by watching how late a primary's lease renewals
// are. It lengthens the lease when renewals are repeatedly slow. It shortens the lease by one step once
// renewals have been fast enough for that shorter lease for a while.
type Adapter struct {
	quiet time.Duration
	// The level field is the lease duration preset that the Adapter saw last. When the preset changes, the
	// Adapter discards its measurements.
	level Level
	// quietSince is the start of the current run of lease renewals that were all fast enough for a shorter
	// lease. Changing the lease duration starts a new run.
	quietSince time.Duration
	slow       []slowRenewal // slow renewals within slowWindow, oldest first
}

type slowRenewal struct{ at, delay time.Duration }

// NewAdapter returns an [Adapter], which tunes the lease duration to the speed of lease renewals. The second
// argument is how long renewals must stay fast before the lease is shortened.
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

// Next returns the lease duration preset that the cluster should use, given the current one. If the primary's
// lease renewals have repeatedly been slow, the delay result is the worst of those delays. Otherwise it is
// zero.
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
