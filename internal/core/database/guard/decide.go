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
	// pollInterval is the longest time that the guard process sleeps while it has a lease deadline to enforce.
	// It cannot simply sleep until that deadline, because the node can move the deadline earlier, for example
	// when the voters change.
	pollInterval = 100 * time.Millisecond
	// holdPollInterval is how often to check for a lease renewal while writers are blocked. It is short, so
	// that writers resume quickly.
	holdPollInterval = 2 * time.Millisecond
	// idlePollInterval is how often the guard process polls when it has no deadline to enforce. That is the
	// case if no database is writable, or if the node is the only voter and needs no lease renewals. The node
	// wakes the guard when either changes.
	idlePollInterval = time.Second
)

type decision struct {
	step step
	wait time.Duration
}

// decide chooses the next step of the guard process, which must stop all writes when the node's lease ends.
//
// A busy machine may run the guard late, so the guard takes SQLite's write locks shortly before the deadline.
// If the node renews its lease, the guard releases them.
//
// Once the guard marks the databases read-only, the node may not write again until a new epoch. The guard
// therefore marks them only after the deadline has passed or the node has died. It keeps the locks until then,
// so that no writer can slip in.
//
// The inputs are:
//   - dead: the node has exited.
//   - stopped: the node is suspended, for example by SIGSTOP. The caller need only check this shortly before
//     the deadline; see [stoppedEarly].
//   - held: the guard holds the write locks of all databases.
//   - v: the lease deadline, and the databases that are still to be made read-only.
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

// needsGuard reports whether the guard process has a deadline to enforce: some database is writable, and the
// node's lease can expire.
func (v view) needsGuard() bool { return len(v.table.Databases) > 0 && v.deadline != forever }

// grace returns the extra time that the node gets to renew an expired lease before the guard process marks the
// databases read-only. The extra time applies only if the guard holds every database's write lock, so that
// nothing can be written meanwhile.
func grace(t table) time.Duration { return t.Margin / 4 }

// holdEarly returns how long before the lease deadline the guard, a watchdog process, starts to block writers.
// A healthy node renews its lease long before that point, so its writers are not blocked.
func holdEarly(t table) time.Duration { return t.Margin }

// stoppedEarly returns how long before the lease deadline to start blocking writers if the node is suspended,
// for example by SIGSTOP. A suspended node cannot renew its lease, so there is little reason to wait.
// At the medium level, it still leaves a pause of one second without effect on applications.
func stoppedEarly(t table) time.Duration {
	return max(min((t.Lease-t.Margin)/2, 250*time.Millisecond), t.Margin*3/2)
}

const (
	// hangSampleInterval is how often the guard inspects a running node while it waits for a write lock.
	hangSampleInterval = 50 * time.Millisecond
	// hangLeases is the number of lease durations without progress after which a node counts as hung.
	hangLeases = 3
)

// nodeSample is one observation of a node whose lease has ended.
type nodeSample struct {
	at      time.Duration
	pending int  // databases that are not fenced yet
	stopped bool // suspended by a signal or a debugger
	onDisk  bool // a thread is waiting for a disk
}

// hangDetector decides when the guard may kill a node to obtain its write locks. Waiting is safe, because the node's
// locks block applications too, and the voters need only the lease to expire. Killing a node that waits for a disk
// gains nothing, because the guard needs that disk as well.
type hangDetector struct {
	last nodeSample
	idle time.Duration // observed time without progress
}

// hung records a sample and reports whether the node is suspended or has stopped making progress.
func (h *hangDetector) hung(s nodeSample, lease time.Duration) bool {
	// A longer gap means that the guard did not run either, as in a paused virtual machine.
	h.idle += min(s.at-h.last.at, 2*hangSampleInterval)
	if s.onDisk || s.pending != h.last.pending {
		h.idle = 0
	}
	// Two samples are required, because the processes of a paused host do not resume at the same instant.
	suspended := s.stopped && h.last.stopped && !s.onDisk
	h.last = s
	return suspended || h.idle >= hangLeases*lease
}

// lastLease remembers the highest deadline that the node's lease has had in an epoch. The voters wait for that
// deadline even if the node gives up its lease early. Whether writers were blocked in time is therefore judged
// against the highest deadline.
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

// handledSet keeps the guard process from trying to make a database read-only twice in one epoch.
type handledSet struct {
	epoch uint64
	names map[string]bool
}

// add records the databases in v as handled. A change of epoch discards the earlier entries.
func (d *handledSet) add(v view) {
	if v.epoch != d.epoch || d.names == nil {
		*d = handledSet{epoch: v.epoch, names: map[string]bool{}}
	}
	for _, db := range v.table.Databases {
		d.names[db.Name] = true
	}
}
