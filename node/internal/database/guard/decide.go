package guard

import "time"

// step is the next action in the main loop of the guard, the node's watchdog process.
type step int

const (
	stepWait step = iota // release any write locks, and sleep until the next poll or wake-up
	stepHold             // block writers by taking the write locks, and check the lease again soon
	// stepFence makes all writable databases read-only, and then tells the voters that this node has stopped
	// writing.
	stepFence
	stepExit
)

const (
	// pollInterval is the longest time that the watchdog process sleeps between checks of a lease that can
	// expire. It cannot simply sleep until the lease deadline, because the node can move the deadline earlier,
	// for example when the voters change.
	pollInterval = 100 * time.Millisecond
	// holdPollInterval is how often the guard checks the lease while it blocks writers. It is short so that
	// they resume soon after a renewal.
	holdPollInterval = 2 * time.Millisecond
	// idlePollInterval is how often the watchdog process polls when it has no deadline to enforce. That is the
	// case if no database is writable, or if the node is the only voter and needs no lease renewals. The node
	// wakes the watchdog when either changes.
	idlePollInterval = time.Second
)

type decision struct {
	step step
	wait time.Duration
}

// decide chooses the next step of the watchdog process, which must stop all writes when the node's lease ends.
//
// A busy machine may not run the watchdog exactly at the deadline, so the watchdog takes SQLite's write locks
// shortly before it. If the node then renews its lease, the watchdog just releases the locks. Otherwise it
// marks the databases read-only while still holding the locks. The node cannot undo that mark in the same
// epoch, so the watchdog waits for the deadline unless the node is dead.
//
// The inputs are:
//   - dead: the node has exited.
//   - stopped: the node is suspended, for example by SIGSTOP. The caller may pass false until the deadline is
//     within [stoppedEarly].
//   - held: the watchdog holds the write locks of all databases.
//   - v: the lease deadline, and the writable databases that the watchdog has not dealt with in this epoch.
func decide(now time.Duration, dead, stopped, held bool, v view) decision {
	switch {
	case v.leaving, dead && !v.needsGuard():
		return decision{step: stepExit}
	case dead:
		return decision{step: stepFence}
	case !v.needsGuard():
		return decision{wait: idlePollInterval}
	case now >= v.deadline+grace(v.table), now >= v.deadline && !held:
		return decision{step: stepFence}
	case now >= v.deadline-holdEarly(v.table), stopped:
		return decision{step: stepHold, wait: holdPollInterval}
	}
	due := v.deadline - holdEarly(v.table)
	if check := v.deadline - stoppedEarly(v.table); now < check {
		due = check
	}
	return decision{wait: min(due-now, pollInterval)}
}

// needsGuard reports whether the watchdog process has a deadline to enforce: some database is writable, and the
// node's lease can expire.
func (v view) needsGuard() bool { return len(v.table.Databases) > 0 && v.deadline != forever }

// grace returns how long past the lease deadline the watchdog process still waits for a renewal. It waits only
// if it holds every database's write lock, so that nothing can be written in the meantime.
func grace(t table) time.Duration { return t.Margin / 4 }

// holdEarly returns how long before the lease deadline the guard starts to block writers. A node that gets
// this close to its deadline has already missed several lease renewals.
func holdEarly(t table) time.Duration { return t.Margin }

// stoppedEarly returns the lead time for blocking writers when the node is suspended, for example by SIGSTOP. A
// suspended node cannot renew its lease, so the watchdog process takes the write locks this long before the
// lease deadline.
func stoppedEarly(t table) time.Duration { return max((t.Lease-t.Margin)/2, t.Margin) }

// killTimeout returns how long the watchdog process waits for a running node to release a database's write lock
// after the lease has ended. After that, the watchdog kills the node. Waiting is safe, because no application
// can write while the node holds the lock.
func (v view) killTimeout() time.Duration { return v.table.Lease }

// lastLease remembers the highest lease deadline that the node has published in an epoch. That deadline is used
// to judge whether writers were blocked in time. A node that gives up its lease early moves its deadline into
// the past, but the voters still wait for the full lease.
type lastLease struct {
	epoch    uint64
	deadline time.Duration
}

func (l *lastLease) observe(s slot) {
	if s.epoch != l.epoch {
		*l = lastLease{epoch: s.epoch}
	}
	if s.deadline != forever {
		l.deadline = max(l.deadline, s.deadline)
	}
}

// remaining returns how much of the lease was left at the given time. It is negative after the deadline, and
// zero if no deadline is known for the epoch.
func (l *lastLease) remaining(epoch uint64, at time.Duration) time.Duration {
	if epoch != l.epoch || l.deadline == 0 {
		return 0
	}
	return l.deadline - at
}

// handledSet holds the databases that the watchdog process has already tried to make read-only in the most
// recent epoch in which it acted. If the node lists more databases as writable later in that epoch, the
// watchdog uses the set to process only the new ones.
type handledSet struct {
	epoch uint64
	names map[string]bool
}

// add records that the watchdog process has tried to make the given databases read-only. The set covers a
// single epoch, so add clears it first if the epoch has changed.
func (d *handledSet) add(v view) {
	if v.epoch != d.epoch || d.names == nil {
		*d = handledSet{epoch: v.epoch, names: map[string]bool{}}
	}
	for _, db := range v.table.Databases {
		d.names[db.Name] = true
	}
}
