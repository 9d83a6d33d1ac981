// Package clock tells the time that is written down, as that of a commit, and whether this host's clock
// can be trusted. A wall clock jumps: where a host boots with a wrong one, or NTP sets it right.
//
//	wall clock ────────────┐
//	CLOCK_BOOTTIME ────────┼─▶ most that agree ─▶ Now
//	the other nodes, store ┘                   ─▶ Doubt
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
	// apart is how far two clocks that are right are apart at most.
	apart = time.Minute
	// heardFor is how long what another clock has shown counts.
	heardFor = 10 * time.Minute
)

// Clock tells the time. It is safe for concurrent use.
type Clock struct {
	read func() (wall time.Time, steady time.Duration)

	mu     sync.Mutex
	told   reading            // what Now has told last; guarded by mu
	others map[string]reading // by name; guarded by mu
}

// reading is what a clock showed, and when that was by the steady one.
type reading struct {
	time   time.Time
	steady time.Duration
}

// at returns what the clock shows later, if it goes on.
func (r reading) at(steady time.Duration) time.Time { return r.time.Add(steady - r.steady) }

// New returns a clock that begins with what this host's shows.
func New() *Clock {
	return newClock(func() (time.Time, time.Duration) {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
			panic("read CLOCK_BOOTTIME: " + err.Error()) // every Linux has it
		}
		return time.Now().Round(0), time.Duration(t.Nano())
	})
}

func newClock(read func() (time.Time, time.Duration)) *Clock {
	c := &Clock{read: read, others: map[string]reading{}}
	c.told.time, c.told.steady = read()
	return c
}

// Now returns the time. Where this host's clock has jumped by more than a minute it goes on as before, until
// others agree with the jump.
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
		if steady-r.steady < heardFor {
			others = append(others, r.at(steady))
		}
	}
	c.told = reading{agreed(c.told.at(steady), wall, others), steady}
	return c.told.time, wall
}

// agreed returns the time that most clocks show. If as many show another one, what was told before goes on,
// then this host's counts.
func agreed(told, wall time.Time, others []time.Time) time.Time {
	all := append([]time.Time{told, wall}, others...)
	if near(told, wall) { // they are one clock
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

// off says how far a clock is from another one.
func off(a, b time.Time) string {
	d := a.Sub(b).Round(time.Second)
	if d < 0 {
		return (-d).String() + " behind"
	}
	return d.String() + " ahead of"
}

func near(a, b time.Time) bool { return a.Sub(b).Abs() <= apart }

// Host returns an error if this host's clock does not show the time: what people say by it is another one.
func (c *Clock) Host() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, wall := c.nowLocked(); !near(now, wall) {
		return fmt.Errorf("this host's clock is %s the time of commits, which is %s", off(wall, now),
			now.UTC().Format(time.RFC3339))
	}
	return nil
}

// Heard takes in what another clock shows now: a node's, or a store's.
func (c *Clock) Heard(name string, shows time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, steady := c.read()
	c.others[name] = reading{shows, steady}
}

// Follow takes in what the primary of another node tells: if this node becomes primary it goes on from there.
func (c *Clock) Follow(name string, tells time.Time) {
	c.Heard(name, tells)
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, steady := c.read(); !near(c.told.at(steady), tells) {
		c.told = reading{tells, steady}
	}
}

// Doubt returns why this host's clock, or another one, can't be trusted; nil: they agree.
func (c *Clock) Doubt() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, wall := c.nowLocked()
	_, steady := c.read()
	var why []string
	for name, r := range c.others {
		if steady-r.steady < heardFor && !near(r.at(steady), wall) {
			why = append(why, off(wall, r.at(steady))+" that of "+name)
		}
	}
	if len(why) == 0 && !near(now, wall) {
		why = append(why,
			off(wall, now)+" the time that has passed since lsnode was started (if it is right now, restart lsnode)")
	}
	if len(why) == 0 {
		return nil
	}
	slices.Sort(why)
	return fmt.Errorf("this host's clock is %s: until they agree nothing is deleted from the archive; set the wrong one right",
		strings.Join(why, ", and "))
}
