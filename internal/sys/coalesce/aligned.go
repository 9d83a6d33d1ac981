// Package coalesce coalesces the periodic timers of a process. An idle CPU that wakes once for ten loops uses
// less power than one that wakes ten times. The Linux kernel's deferrable timers work in a similar way.
package coalesce

import (
	"hash/fnv"
	"time"
)

// granularity is the interval to which Later rounds deadlines up.
const granularity = 100 * time.Millisecond

// origin is the time from which this package counts timer intervals, so that the timers of one process fire
// together. Each process has its own origin, so that different processes do not all wake at the same time.
var origin = time.Now()

// After is like [time.After] for a task that runs every d, but may fire sooner. It fires at the next multiple
// of d since process start, so that periodic tasks share CPU wakeups.
func After(d time.Duration) <-chan time.Time { return time.After(untilNext(time.Since(origin), d)) }

// AfterAmong is like [After], but spreads tasks over the interval d. Thousands of tasks would monopolize the
// CPU if they all ran together. A hash of name selects the task's offset within the interval. Each offset is a
// multiple of step.
func AfterAmong(d, step time.Duration, name string) <-chan time.Time {
	h := fnv.New32a()
	h.Write([]byte(name))
	offset := time.Duration(h.Sum32()%uint32(d/step)) * step
	return time.After(untilNext(time.Since(origin)-offset, d))
}

// Later lengthens the delay d by up to 100 ms, so that it ends on the next tick of a process-wide 100 ms grid.
// Timers that would fire close together then share one CPU wakeup.
func Later(d time.Duration) time.Duration {
	passed := time.Since(origin)
	return d + untilNext(passed+d, granularity)
}

// untilNext returns the time until the next tick of a clock that ticks every d and has been running for the
// given time.
func untilNext(passed, d time.Duration) time.Duration { return d - (passed%d+d)%d }
