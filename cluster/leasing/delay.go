package leasing

import (
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// delays measures how late the renewals of the primary's lease are, compared with the renewal interval.
type delays struct {
	deadline time.Duration // the latest lease deadline; zero before the first one and for a sole voter
	timing   lease.Timing  // duration, margin and renewal interval of the lease that ends at the latest deadline
	// The slow field is the longest delay among recent slow lease renewals, as defined by [lease.Timing.Slow].
	// The value expires one lease duration after the last slow renewal.
	slow   time.Duration
	slowAt time.Duration // when the last slow renewal completed
	// lateAt is when a renewal last found half of the lease expired, and steadyAt is when [Lease.Overdue] ends.
	lateAt, steadyAt time.Duration
}

// The pending method returns how overdue the next lease renewal is. It infers the time of the last renewal from
// the lease deadline and the lease settings. It therefore returns false if there is no deadline, or if the
// settings have changed since that renewal.
func (d *delays) pending(now time.Duration, current lease.Timing) (time.Duration, bool) {
	if d.deadline == 0 || d.timing != current {
		return 0, false
	}
	sent := d.deadline - (current.Lease - current.Margin)
	return max(now-sent-current.Renewal, 0), true
}

// The recent method returns the longest delay among recent slow lease renewals, as defined by
// [lease.Timing.Slow]. It returns zero if the last slow renewal was more than one lease duration ago.
func (d *delays) recent(now time.Duration) time.Duration {
	if now-d.slowAt > d.timing.Lease {
		return 0
	}
	return d.slow
}

// measureLocked records a new lease deadline. It also measures how far the renewal ran behind schedule, and
// passes the result to the Delayed callback.
//
// There is no measurement for the first deadline, or right after the lease settings change.
func (k *Keeper) measureLocked(deadline time.Duration, timing lease.Timing) {
	d, now := &k.delays, clock.Now()
	switch deadline {
	// Zero means that this primary has no lease now. Leave the last lease's expiry time in d.deadline.
	// [Keeper.Stall] computes from that time whether a late renewal caused the loss of the lease.
	case 0:
		return
	case lease.Forever:
		*d = delays{}
		return
	}
	if delay, ok := d.pending(now, k.timing()); ok && deadline > d.deadline {
		if d.timing.Slow(delay) {
			d.slow, d.slowAt = max(delay, d.recent(now)), now
		}
		if k.Delayed != nil {
			k.Delayed(delay)
		}
	}
	d.noteRenewal(now)
	d.deadline, d.timing = deadline, timing
}

// The Stall method reports whether lease renewals have recently run far behind schedule, and by how much. A
// primary that is stepping down calls it to learn whether such delays were the cause.
//
// It reports false if the lease settings have changed since the last renewal, because the old schedule no
// longer applies.
func (k *Keeper) Stall() (delay time.Duration, stalled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, timing := clock.Now(), k.timing()
	delay, ok := k.delays.pending(now, timing)
	delay = max(delay, k.delays.recent(now))
	return delay, ok && timing.Slow(delay)
}
