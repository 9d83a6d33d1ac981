package guard

import "time"

// What a guard does next.
type step int

const (
	stepWait  step = iota // let writers in, look again after decision.wait, or when anything happens
	stepHold              // keep writers out, for the time being; look again after decision.wait
	stepFence             // fence all that is open and tell the voters
	stepLeave             // nothing is left to do
)

const (
	// lookEvery bounds how long a guard does not look at the page: a lease may
	// get shorter when voters are added, which happens after each has promised.
	lookEvery = 100 * time.Millisecond
	// holdLook is the same while writers are kept out, who wait for the renewal.
	holdLook = 2 * time.Millisecond
	// idleEvery is the same while no database is open, or the lease never ends: it is
	// called when that changes.
	idleEvery = time.Second
)

type decision struct {
	step step
	wait time.Duration
}

// decide says what to do at a time, with the databases in v that were not dealt
// with yet. stopped tells that the node stands still; it may be false as long as
// the lease goes on for longer than [stoppedEarly]. held tells that writers are
// kept out of all.
//
// What may have to be done at the lease's end, at once, on a machine that may be
// too busy, begins before it: writers are kept out by the lock that every writer
// takes. That is undone when the node renews its lease after all, and costs no
// more than another writer would. Only after the lease's end comes what can't be
// undone, the fence, and no writer can get in between.
func decide(now time.Duration, dead, stopped, held bool, v view) decision {
	switch {
	case v.leaving, dead && !v.busy():
		return decision{step: stepLeave}
	case dead:
		return decision{step: stepFence}
	case !v.busy():
		return decision{wait: idleEvery}
	case now >= v.deadline+grace(v.table), now >= v.deadline && !held:
		return decision{step: stepFence}
	case now >= v.deadline-holdEarly(v.table), stopped:
		return decision{step: stepHold, wait: holdLook}
	}
	due := v.deadline - holdEarly(v.table)
	if look := v.deadline - stoppedEarly(v.table); now < look {
		due = look
	}
	return decision{wait: min(due-now, lookEvery)}
}

// busy tells whether there is anything that may have to be fenced.
func (v view) busy() bool { return len(v.table.Databases) > 0 && v.deadline != forever }

// grace is how long after the lease's end a node whose writers are kept out may
// still say that it was renewed in time.
func grace(t table) time.Duration { return t.Margin / 4 }

// holdEarly is how long before the lease's end writers are kept out: most of the
// renewals were missed by then.
func holdEarly(t table) time.Duration { return t.Margin }

// stoppedEarly is the same where the node stands still, and renews nothing before
// somebody has it go on.
func stoppedEarly(t table) time.Duration { return max((t.Lease-t.Margin)/2, t.Margin) }

// patience is how long after its lease's end, or after the guard has begun if
// that is later, a node that is not stopped may keep a write lock before it is
// killed. While it does nobody writes, so this is not urgent; a busy machine is
// the likelier reason.
func (v view) patience() time.Duration { return v.table.Lease }

// lastLease remembers how long a lease has lasted: a node that gives it up says
// that it ends at once, and what it was promised before goes on.
type lastLease struct {
	epoch    uint64
	deadline time.Duration // the latest that was seen in the epoch
}

func (l *lastLease) note(s slot) {
	if s.epoch != l.epoch {
		*l = lastLease{epoch: s.epoch}
	}
	if s.deadline != forever {
		l.deadline = max(l.deadline, s.deadline)
	}
}

// left returns how much time was left at a moment; negative if it was too late,
// zero if nothing is known of the lease.
func (l *lastLease) left(epoch uint64, at time.Duration) time.Duration {
	if epoch != l.epoch || l.deadline == 0 {
		return 0
	}
	return l.deadline - at
}

// dealt is all that was dealt with in one epoch, in however many turns: a node that
// opens many databases is fenced with a part of them on its list, and then with more.
type dealt struct {
	epoch uint64
	names map[string]bool
}

// add notes one turn.
func (d *dealt) add(v view) {
	if v.epoch != d.epoch || d.names == nil {
		*d = dealt{epoch: v.epoch, names: map[string]bool{}}
	}
	for _, db := range v.table.Databases {
		d.names[db.Name] = true
	}
}
