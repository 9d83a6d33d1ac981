package dbfile

import (
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/events"
	"golang.org/x/sys/unix"
)

// Clock returns the time by the clock that all processes of a host have in common, in
// nanoseconds since some moment.
func Clock() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0 // every Linux has it
	}
	return t.Nano()
}

// tellState makes an event of what a database does now.
func (d *Database) tellState(was, now api.State, reason string) {
	d.Events.Add(events.Event{
		Type: events.Database, Change: events.ChangeState, Database: d.Name, State: string(now), Was: string(was),
		Reason: reason,
	})
}

// LeftOpen tells whether applications could write here when they were to be kept from it: one
// has a transaction open.
func (d *Database) LeftOpen() bool { return d.writable.Load() }

// tellFence makes an event of the fence if that was not so before.
func (d *Database) tellFence(open bool) {
	if d.writable.Swap(open) == open {
		return
	}
	change := events.ChangeClosed
	if open {
		change = events.ChangeOpened
		now := time.Now()
		d.OpenedAt.Store(&now)
	}
	d.Events.Add(events.Event{Type: events.Fence, Change: change, Database: d.Name})
}
