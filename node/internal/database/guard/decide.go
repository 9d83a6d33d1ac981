package guard

import "time"

// step is the guard's next action.
type step int

const (
	stepWait  step = iota // release any locks, and sleep for decision.wait or until woken
	stepHold              // block writers with the write lock, and check again after decision.wait
	stepFence             // fence all writable databases and notify the voters
	stepExit
)

const (
	// pollInterval is the longest time between two reads of the shared memory while a database may have to be
	// fenced. The guard cannot simply sleep until the lease deadline, because that deadline can move earlier
	// when voters are added. (The node publishes the earlier deadline once each new voter has promised to
	// honor the lease.)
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

// decide returns the guard's next step. Its inputs are:
//
//   - v: the published state, without the databases that were already handled in its epoch.
//   - dead: the node has exited.
//   - stopped: the node is suspended. This needs to be accurate only within [stoppedEarly] of the deadline.
//   - held: the guard holds the write locks of all databases.
//
// The machine may be too busy to act exactly at the deadline, so the guard takes SQLite's write locks
// shortly before it. That is reversible: if the node renews its lease, applications have only waited as for
// any other writer. While the node is alive, the irreversible fence is written only after the deadline, and
// under the same locks, so no writer can slip in between.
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

// grace returns how long after the deadline the guard still waits for a renewal, provided that it holds all
// write locks.
func grace(t table) time.Duration { return t.Margin / 4 }

// holdEarly returns how long before the lease deadline the guard starts to block writers. A node that gets
// this close to its deadline has already missed several lease renewals.
func holdEarly(t table) time.Duration { return t.Margin }

// stoppedEarly returns how long before the lease deadline the guard starts to block writers if the node's
// process is suspended. The guard acts earlier in that case, because a suspended node cannot renew its lease.
func stoppedEarly(t table) time.Duration { return max((t.Lease-t.Margin)/2, t.Margin) }

// killTimeout returns how long a running node may keep a write lock that the guard needs, before the guard
// kills the node. It counts from the lease deadline or the start of fencing, whichever is later. Killing is
// not urgent: the lock blocks all writers, and the likely cause is a busy machine.
func (v view) killTimeout() time.Duration { return v.table.Lease }

// lastLease tracks the latest deadline seen in an epoch. A node that gives up its lease publishes an
// expired deadline, but the voters still honor the original deadline.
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

// remaining returns the time from at until the deadline. It is negative after the deadline, and zero if no
// deadline is known for the epoch.
func (l *lastLease) remaining(epoch uint64, at time.Duration) time.Duration {
	if epoch != l.epoch || l.deadline == 0 {
		return 0
	}
	return l.deadline - at
}

// handledSet holds the databases that the guard has already fenced, or tried to fence, in one epoch. The
// guard may fence several times in an epoch, because the node may still be registering databases when
// fencing starts.
type handledSet struct {
	epoch uint64
	names map[string]bool
}

// add records the databases of v, and resets the set if the epoch has changed.
func (d *handledSet) add(v view) {
	if v.epoch != d.epoch || d.names == nil {
		*d = handledSet{epoch: v.epoch, names: map[string]bool{}}
	}
	for _, db := range v.table.Databases {
		d.names[db.Name] = true
	}
}
