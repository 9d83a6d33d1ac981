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

// at returns the time that the reading's clock would show when CLOCK_BOOTTIME has the value steady.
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

// Now returns the current time. If the host's clock jumps by more than a minute, Now ignores the jump until
// other clocks agree with it.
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

// agreed returns the candidate time that is within maxSkew of the most clocks. previous is the last chosen
// time, extrapolated to now. If previous and wall agree, only wall is a candidate. Ties go to the first
// candidate, in the order previous, wall, others.
func agreed(previous, wall time.Time, others []time.Time) time.Time {
	all := append([]time.Time{previous, wall}, others...)
	if near(previous, wall) { // The previous time and the wall clock agree, so count them as one vote.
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

// CheckHost returns an error if the host's clock disagrees with Now. A time that a user reads from the
// host's clock then does not match commit timestamps.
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

// Follow records the primary's current time, as Observe does. If that time differs from this Clock's by
// more than maxSkew, the Clock also jumps to it, so that timestamps stay continuous if this node becomes
// primary.
func (c *Clock) Follow(name string, primaryTime time.Time) {
	c.Observe(name, primaryTime)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, steady := c.read(); !near(c.last.at(steady), primaryTime) {
		c.last = reading{primaryTime, steady}
	}
}

// CheckSkew returns an error if the host's clock disagrees with another recently observed clock or with
// Now.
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
