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

	"github.com/lsnode/lsnode/internal/sys/vtime"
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

// reading is one sample of a wall clock, such as this host's or another node's. It includes this host's
// CLOCK_BOOTTIME at the moment of the sample, so that the sample's age is known even if a wall clock jumps.
type reading struct {
	time   time.Time
	steady time.Duration
}

// The at method extrapolates a wall clock reading to the given CLOCK_BOOTTIME.
func (r reading) at(steady time.Duration) time.Time { return r.time.Add(steady - r.steady) }

// New returns a Clock that starts at the host's current time.
func New() *Clock {
	return newClock(func() (time.Time, time.Duration) {
		if vtime.Active() {
			return time.Now(), vtime.Uptime()
		}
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

// Now returns the current time for use in timestamps, normally from this host's wall clock. If more of the
// known clocks agree on a different time, Now returns that time instead. The known clocks include those of
// other nodes.
//
// If the wall clock jumps by more than a minute, Now ignores the jump until other clocks confirm it. See also
// [Clock.Follow].
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, _ := c.nowLocked()
	return now
}

func (c *Clock) nowLocked() (now, wall time.Time) {
	wall, steady := c.read()
	c.last = reading{agreed(c.last.at(steady), wall, c.othersLocked(steady)), steady}
	return c.last.time, wall
}

// othersLocked returns the times of the other clocks that were read recently.
func (c *Clock) othersLocked(steady time.Duration) (others []time.Time) {
	for _, r := range c.others {
		if steady-r.steady < readingTTL {
			others = append(others, r.at(steady))
		}
	}
	return others
}

// The agreed function returns the time that is within maxSkew of the most other times. In a tie, the time that
// comes first in the argument list wins.
//
// The first argument is this function's last result plus the time elapsed since. That value and the wall clock
// both come from this host. If they agree, only the wall clock is counted.
func agreed(previous, wall time.Time, others []time.Time) time.Time {
	all := append([]time.Time{previous, wall}, others...)
	// Both previous and wall come from this host. If they agree, count them as one clock.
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

// CheckHost returns an error if this host's wall clock is more than a minute away from [Clock.Now]. That can
// happen when Now follows other nodes' clocks. The error warns that commit timestamps do not match the time
// that a user sees on this host.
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

// CheckJump is like [Clock.CheckHost], but returns nil if another clock was read recently. Without one, [Clock.Now]
// ignores even a jump that has corrected the wall clock.
func (c *Clock) CheckJump() error {
	c.mu.Lock()
	_, steady := c.read()
	decided := len(c.othersLocked(steady)) > 0
	c.mu.Unlock()
	if decided {
		return nil
	}
	return c.CheckHost()
}

// Observe records the current time of another clock, such as another node's or the archive store's.
func (c *Clock) Observe(name string, remote time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, steady := c.read()
	c.others[name] = reading{remote, steady}
}

// Follow records the primary's current time, as [Clock.Observe] does for any other clock. If c differs from the
// primary by more than a minute, Follow also sets c to the primary's time. Timestamps then do not jump if this
// node becomes primary.
func (c *Clock) Follow(name string, primaryTime time.Time) {
	c.Observe(name, primaryTime)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, steady := c.read(); !near(c.last.at(steady), primaryTime) {
		c.last = reading{primaryTime, steady}
	}
}

// CheckSkew returns an error if the host's wall clock differs by more than a minute from either of these:
//   - a time that another node or the archive has recently reported
//   - [Clock.Now], which ignores large jumps of the wall clock until other clocks confirm them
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
