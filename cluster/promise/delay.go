package promise

import (
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

// delays measures how much later than planned a quorum renews the lease.
type delays struct {
	deadline time.Duration // the newest lease deadline; zero if there is none or the node is the sole voter
	timing   lease.Timing  // the lease timing with which the deadline was granted
	slow     time.Duration // the longest delay of the latest stall
	slowAt   time.Duration // when the latest stall was last observed
}

// pending returns how overdue the next renewal is. It returns false if there is no deadline, or if the
// timing level has changed since the deadline was granted. The delay would then say nothing about the
// hosts.
func (d *delays) pending(now time.Duration, current lease.Timing) (time.Duration, bool) {
	if d.deadline == 0 || d.timing != current {
		return 0, false
	}
	sent := d.deadline - (current.Lease - current.Margin)
	return max(now-sent-current.Renewal, 0), true
}

// recent returns the delay of a stall that was observed within the last lease duration, or zero.
func (d *delays) recent(now time.Duration) time.Duration {
	if now-d.slowAt > d.timing.Lease {
		return 0
	}
	return d.slow
}

// measureLocked records a new deadline, and passes the delay of the renewal that extended the lease to
// Delayed.
func (k *Keeper) measureLocked(deadline time.Duration, timing lease.Timing) {
	d, now := &k.delays, clock.Now()
	switch deadline {
	case 0: // the lease is over; Stall still needs its last deadline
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
	d.deadline, d.timing = deadline, timing
}

// Stall reports whether renewals are slow now or were slow within the last lease duration, and returns
// their delay. At the end of a term, it distinguishes a stall from other causes.
func (k *Keeper) Stall() (delay time.Duration, stalled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, timing := clock.Now(), k.timing()
	delay, ok := k.delays.pending(now, timing)
	delay = max(delay, k.delays.recent(now))
	return delay, ok && timing.Slow(delay)
}
