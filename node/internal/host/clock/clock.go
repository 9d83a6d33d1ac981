// Package clock provides the time used for recorded timestamps, such as those of commits, and reports
// whether the host's clock can be trusted. A wall clock can jump, for example when a host boots with the
// wrong time or NTP corrects it, so the package uses the time that most clocks agree on.
//
//	wall clock ─────────┐
//	CLOCK_BOOTTIME ─────┼─▶ largest group that agrees ─▶ Now
//	other nodes, store ─┘                             ─▶ CheckSkew
package clock

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxSkew is the largest difference at which two clocks still agree.
	maxSkew = time.Minute
	// readingTTL is how long a reading of another clock stays valid.
	readingTTL = 10 * time.Minute
)

// Clock provides timestamps that are robust against jumps of the wall clock. It is safe for concurrent use.
type Clock struct {
	read func() (wall time.Time, steady time.Duration)

	mu     sync.Mutex
	last   reading            // most recently chosen time; guarded by mu
	others map[string]reading // latest readings of other clocks, by name; guarded by mu
}

// reading pairs the time that a clock showed with the value of CLOCK_BOOTTIME (steady) at that moment.
type reading struct {
	time   time.Time
	steady time.Duration
}

// at extrapolates the reading to another moment, which is given as a CLOCK_BOOTTIME value. It returns the time
// that the observed clock would show at that moment.
func (r reading) at(steady time.Duration) time.Time { return r.time.Add(steady - r.steady) }

// New returns a Clock that starts at the host's current time.
func New() *Clock {
	return newClock(func() (time.Time, time.Duration) {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
			panic("read CLOCK_BOOTTIME: " + err.Error()) // always available on Linux
		}
		return time.Now().Round(0), time.Duration(t.Nano())
	})
}

func newClock(read func() (time.Time, time.Duration)) *Clock {
	c := &Clock{read: read, others: map[string]reading{}}
	c.last.time, c.last.steady = read()
	return c
}

// Now returns the current time, as agreed by the most clocks. That is the host's wall clock unless it has
// jumped by more than a minute, or other observed clocks or the primary (see [Clock.Follow]) overrule it. Now
// ignores such a jump until other clocks agree with it.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, _ := c.nowLocked()
	return now
}

func (c *Clock) nowLocked() (now, wall time.Time) {
	wall, steady := c.read()
	var others []time.Time
	for _, r := range c.others {
		if steady-r.steady < readingTTL {
			others = append(others, r.at(steady))
		}
	}
	c.last = reading{agreed(c.last.at(steady), wall, others), steady}
	return c.last.time, wall
}

// agreed picks the time that the most clocks agree with, to within maxSkew. Each input is both a candidate and
// a vote. The inputs are the last chosen time extrapolated to the present (previous), the host's wall clock
// (wall), and the other clocks. If the first two agree, only the wall clock counts. A tie goes to the earliest
// input in that order.
func agreed(previous, wall time.Time, others []time.Time) time.Time {
	all := append([]time.Time{previous, wall}, others...)
	// The most widely shared time wins below. If the previously chosen time agrees with the wall clock, drop
	// it, so that this host does not count twice.
	if near(previous, wall) {
		all = all[1:]
	}
	best, most := time.Time{}, 0
	for _, t := range all {
		votes := 0
		for _, other := range all {
			if near(t, other) {
				votes++
			}
		}
		if votes > most {
			best, most = t, votes
		}
	}
	return best
}

// describeOffset describes how far a is ahead of or behind b, for error messages.
func describeOffset(a, b time.Time) string {
	d := a.Sub(b).Round(time.Second)
	if d < 0 {
		return (-d).String() + " behind"
	}
	return d.String() + " ahead of"
}

func near(a, b time.Time) bool { return a.Sub(b).Abs() <= maxSkew }

// CheckHost returns an error if the host's wall clock is more than a minute away from the time used for commit
// timestamps ([Clock.Now]). In that case, a time that a user reads from the host's clock does not match those
// timestamps.
func (c *Clock) CheckHost() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, wall := c.nowLocked(); !near(now, wall) {
		return fmt.Errorf("this host's clock is %s the clock used for commit timestamps, which reads %s",
			describeOffset(wall, now),
			now.UTC().Format(time.RFC3339))
	}
	return nil
}

// Observe records the current time of another clock, such as another node's or the archive store's.
func (c *Clock) Observe(name string, remote time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, steady := c.read()
	c.others[name] = reading{remote, steady}
}

// Follow records the primary's current time as one of the clocks that [Clock.Now] consults. If c's own time
// differs from the primary's by more than maxSkew, c also jumps to the primary's time. That keeps timestamps
// continuous if this node becomes primary.
func (c *Clock) Follow(name string, primaryTime time.Time) {
	c.Observe(name, primaryTime)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, steady := c.read(); !near(c.last.at(steady), primaryTime) {
		c.last = reading{primaryTime, steady}
	}
}

// CheckSkew returns an error if the host's wall clock is more than a minute away from any recently observed
// clock. It also returns an error if the wall clock is that far from the time used for timestamps, as after a
// jump.
func (c *Clock) CheckSkew() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, wall := c.nowLocked()
	_, steady := c.read()
	var why []string
	for name, r := range c.others {
		if steady-r.steady < readingTTL && !near(r.at(steady), wall) {
			why = append(why, describeOffset(wall, r.at(steady))+" that of "+name)
		}
	}
	if len(why) == 0 && !near(now, wall) {
		why = append(why,
			describeOffset(wall, now)+" the time expected from lsnode's uptime (if the clock is correct now, restart lsnode)")
	}
	if len(why) == 0 {
		return nil
	}
	slices.Sort(why)
	return fmt.Errorf("this host's clock is %s; nothing is deleted from the archive until the clocks agree; "+
		"correct the wrong clock",
		strings.Join(why, ", and "))
}
