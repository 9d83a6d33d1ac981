package dbfile

import (
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/events"
	"golang.org/x/sys/unix"
)

// Clock returns CLOCK_MONOTONIC in nanoseconds. Its values are comparable between processes on the same
// host.
func Clock() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		return 0 // unreachable: Linux always has this clock
	}
	return t.Nano()
}

// emitStateChange emits an event for a change of the database's state.
func (d *Database) emitStateChange(was, now api.State, reason string) {
	d.Events.Add(events.Event{
		Type: events.Database, Change: events.ChangeState, Database: d.Name, State: string(now), Was: string(was),
		Reason: reason,
	})
}

// The Unfenced method reports whether this process has made the database writable and has not yet succeeded in
// making it read-only again.
func (d *Database) Unfenced() bool { return d.writable.Load() }

// setWritable records whether the database is writable, and emits a fence event if that has changed.
func (d *Database) setWritable(open bool) {
	if d.writable.Swap(open) == open {
		return
	}
	change := events.ChangeClosed
	if open {
		change = events.ChangeOpened
		d.wasPrimary.Store(true)
		now := time.Now()
		d.OpenedAt.Store(&now)
	}
	d.Events.Add(events.Event{Type: events.Fence, Change: change, Database: d.Name})
}
