package dbfile

import (
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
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

// emitStateChange wakes waiters and emits an event for a change of the database's state.
func (d *Database) emitStateChange(was, now api.State, reason string) {
	d.StateChanged.Notify()
	d.Events.Add(events.Event{
		Type: events.Database, Change: events.ChangeState, Database: d.Name, State: string(now), Was: string(was),
		Reason: reason,
	})
}
