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
	slow     time.Duration // the longest delay in the latest series of slow renewals
	slowAt   time.Duration // when the last slow renewal completed
}

// pending returns how overdue the next renewal is. It returns false if there is no lease deadline, or if
// the timing has changed since the deadline was granted. The renewal interval has then changed too, so the
// delay cannot be computed.
func (d *delays) pending(now time.Duration, current lease.Timing) (time.Duration, bool) {
	if d.deadline == 0 || d.timing != current {
		return 0, false
	}
	sent := d.deadline - (current.Lease - current.Margin)
	return max(now-sent-current.Renewal, 0), true
}

// recent returns the longest delay in the latest series of slow renewals, or zero if the last of them was
// more than one lease duration ago.
func (d *delays) recent(now time.Duration) time.Duration {
	if now-d.slowAt > d.timing.Lease {
		return 0
	}
	return d.slow
}

// measureLocked records a new lease deadline. If a renewal has extended the lease and its delay can be
// measured, it passes the delay to the Delayed callback.
func (k *Keeper) measureLocked(deadline time.Duration, timing lease.Timing) {
	d, now := &k.delays, clock.Now()
	switch deadline {
	case 0: // The lease has ended. Keep the previous deadline, from which Stall computes the delay.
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

// Stall reports whether lease renewals are slow now or were slow within the last lease duration, and returns
// their delay. It reports false if the timing has changed since the last renewal. The caller uses it at the
// end of a term, to decide whether late renewals caused the loss of the primary role.
func (k *Keeper) Stall() (delay time.Duration, stalled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, timing := clock.Now(), k.timing()
	delay, ok := k.delays.pending(now, timing)
	delay = max(delay, k.delays.recent(now))
	return delay, ok && timing.Slow(delay)
}
