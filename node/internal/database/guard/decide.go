package guard

import "time"

// step is the next action in the main loop of the guard, the node's watchdog process.
type step int

const (
	stepWait  step = iota // release any write locks, and sleep until the next poll or wake-up
	stepHold              // block writers by taking the write locks, and check the lease again soon
	stepFence             // make all writable databases read-only and notify the voters
	stepExit
)

const (
	// pollInterval is the longest time between two checks of the lease while a database may have to be made
	// read-only. The guard cannot simply sleep until the lease deadline, because the node can move that
	// deadline earlier, for example when the voters change.
	pollInterval = 100 * time.Millisecond
	// holdPollInterval is how often the guard checks the lease while it blocks writers. It is short so that
	// they resume soon after a renewal.
	holdPollInterval = 2 * time.Millisecond
	// idlePollInterval is how often the guard polls while no database is writable or the lease never expires.
	// The node wakes the guard when that changes.
	idlePollInterval = time.Second
)

type decision struct {
	step step
	wait time.Duration
}

// decide returns the next step of the guard, the watchdog that makes the databases read-only when the node's
// lease ends. Its inputs are:
//
//   - v: the node's lease deadline and writable databases, without those that the guard has already tried to
//     make read-only in this epoch.
//   - dead: the node has exited.
//   - stopped: the node is suspended. This needs to be accurate only within [stoppedEarly] of the deadline.
//   - held: the guard holds the write locks of all databases.
//
// The machine may be too busy to act exactly at the deadline, so the guard takes SQLite's write locks shortly
// before it. That is reversible: if the node renews its lease, applications have only waited as for any other
// writer. Writing the read-only flag is not reversible, so the guard waits for the deadline unless the node is
// dead. It keeps the locks until the flag is written, so no writer can slip in between.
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

// needsGuard reports whether any database may have to be fenced.
func (v view) needsGuard() bool { return len(v.table.Databases) > 0 && v.deadline != forever }

// grace returns how long past the lease deadline the guard (watchdog) process waits for a renewal before it
// makes the databases read-only. The guard waits only if it is already blocking writers on all databases.
func grace(t table) time.Duration { return t.Margin / 4 }

// holdEarly returns how long before the lease deadline the guard starts to block writers. A node that gets
// this close to its deadline has already missed several lease renewals.
func holdEarly(t table) time.Duration { return t.Margin }

// stoppedEarly returns how long before the lease deadline the guard (watchdog) process starts to block writers
// if the node is suspended, for example by SIGSTOP. The guard acts earlier than usual then, because a suspended
// node cannot renew its lease.
func stoppedEarly(t table) time.Duration { return max((t.Lease-t.Margin)/2, t.Margin) }

// killTimeout returns how long a running node may keep a write lock that its guard (watchdog) process needs,
// before the guard kills the node. It counts from the lease deadline or the start of fencing, whichever is
// later. Waiting is safe, because no application can write while the node holds the lock, and the node is
// probably just slow.
func (v view) killTimeout() time.Duration { return v.table.Lease }

// lastLease tracks the latest lease deadline seen in an epoch, in order to measure whether writers were blocked
// in time. The current deadline is unsuitable for that: a node that gives up its lease publishes an expired
// deadline, while the voters still honor the original one.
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

// handledSet holds the databases that the guard (watchdog) process has already tried to make read-only in one
// epoch. The node may register more databases after the guard has started. The guard then handles those in
// another pass, and skips the ones in this set.
type handledSet struct {
	epoch uint64
	names map[string]bool
}

// add marks the databases listed in v as handled. If v belongs to another epoch, it first forgets all
// previously handled databases.
func (d *handledSet) add(v view) {
	if v.epoch != d.epoch || d.names == nil {
		*d = handledSet{epoch: v.epoch, names: map[string]bool{}}
	}
	for _, db := range v.table.Databases {
		d.names[db.Name] = true
	}
}
