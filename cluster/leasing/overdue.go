package leasing

import (
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
)

// Overdue reports whether the term may be about to end, because half of the lease has passed without a renewal by a
// quorum. That lasts for one renewal interval after the late renewal. Voters renew the lease of a primary that was
// paused, although Raft may depose it a moment later.
//
// On a network so slow that every renewal is late, each one ends the state immediately. A round trip takes less
// than half of the lease, or the primary could not maintain it.
func (l Lease) Overdue() bool {
	k := l.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	k.untilLocked() // updates k.delays
	return k.delays.overdue(clock.Now())
}

func (d *delays) overdue(now time.Duration) bool { return d.halfExpired(now) || now < d.steadyAt }

func (d *delays) halfExpired(now time.Duration) bool {
	return d.deadline != 0 && d.deadline-now < (d.timing.Lease-d.timing.Margin)/2
}

// noteRenewal must be called before a renewal moves d.deadline.
func (d *delays) noteRenewal(now time.Duration) {
	if !d.halfExpired(now) {
		return
	}
	if d.lateAt == 0 || now-d.lateAt > d.timing.Lease {
		d.steadyAt = now + d.timing.Renewal
	}
	d.lateAt = now
}
