package lease

import (
	"maps"
	"time"
)

// Voter grants lease renewals to a primary. Each grant is a promise to support no other candidate until the
// lease expires. Every node, including the primary, has one Voter for the lifetime of its process.
//
// A Voter forgets its promises when it restarts, so it then waits out the longest lease that it could have
// granted. The caller keeps that maximum on disk; see [Voter.NextRecord].
type Voter struct {
	// The timing field holds the configured lease settings. A restarted voter has forgotten its grants, so it
	// supports no candidate for timing.Lease or longer. Any lease up to that length expires during the wait,
	// and is therefore safe to grant.
	timing   Timing
	promised uint64        // highest epoch of any candidate that this voter has accepted; lower epochs are refused
	started  time.Duration // reading of the node's monotonic clock when the process started
	// heldUntil is the time until which candidates must wait, because a lease that this voter granted may still
	// be valid.
	heldUntil time.Duration
	fenced    uint64 // writes have stopped permanently in this epoch and all earlier ones
	// primaryEpoch is this node's epoch while it is primary, and 0 otherwise.
	primaryEpoch uint64

	// The record field is the maximum lease duration that this voter may grant now. A restarted voter must know
	// how long its earlier leases can last. A maximum above the configured duration is therefore saved to disk
	// before it is set here.
	record time.Duration
	// The needed field tracks leases that are longer than the configured duration. Each key is a lease
	// duration, and its value is when the last such lease expires. Until then, [Voter.NextRecord] does not
	// lower the saved maximum duration below that key.
	needed map[time.Duration]time.Duration
}

// NewVoter creates the Voter for a process that started at the given time. The second argument is read from
// disk: it is the highest epoch in which this node has supported a candidate for primary. The Voter refuses
// lower epochs.
func NewVoter(timing Timing, promised uint64, started time.Duration) *Voter {
	return &Voter{timing: timing, promised: promised, started: started, heldUntil: started + timing.Lease,
		record: timing.Lease, needed: map[time.Duration]time.Duration{}}
}

// Restore tells a restarted voter the longest lease that it could have granted before the restart. The voter
// supports no new primary until such a lease would have expired. Call Restore before any other method.
func (v *Voter) Restore(record time.Duration) {
	v.Recorded(record)
	v.hold(v.started, v.record)
}

// The Record method returns the maximum lease duration that the voter may grant now. This is at least the
// configured duration. A higher maximum applies only once it is on disk, so that a restarted voter knows how
// long its earlier leases can last.
func (v *Voter) Record() time.Duration { return v.record }

// The Limit method returns the given lease duration, capped at this voter's maximum. The cap ensures that a
// restarted voter waits long enough for its earlier leases to expire.
//
// Call the method for each renewal that this node receives or sends. It remembers the uncapped duration, so
// that [Voter.NextRecord] can propose a higher maximum.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	v.need(now, lease)
	return min(lease, v.record)
}

// NextRecord computes a new maximum lease duration for the caller to save to disk. A restarted voter waits that
// long for its earlier leases to expire. The result covers every unexpired lease, and any longer duration
// recently passed to [Voter.Limit]. It is at least the floor argument and the configured duration.
//
// A decrease takes effect immediately. To apply an increase, save the result and then call [Voter.Recorded].
// Only one save may be in progress at a time.
func (v *Voter) NextRecord(now, floor time.Duration) time.Duration {
	maps.DeleteFunc(v.needed, func(_, until time.Duration) bool { return now >= until })
	next := max(v.timing.Lease, floor)
	for lease := range v.needed {
		next = max(next, lease)
	}
	v.record = min(v.record, next)
	return next
}

// The Recorded method sets the maximum lease duration that the voter may grant. First save that maximum to
// disk, so that a restarted voter knows how long its earlier leases can last. The argument is the latest result
// of [Voter.NextRecord].
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// The voter saves a maximum lease duration to disk, so that it can wait out old leases after a restart. The
// need method keeps that maximum from being lowered below the given duration until now+lease.
func (v *Voter) need(now, lease time.Duration) {
	if lease > v.timing.Lease {
		v.needed[lease] = max(v.needed[lease], now+lease)
	}
}

// hold makes candidates wait until now+lease, even if this voter restarts meanwhile.
func (v *Voter) hold(now, lease time.Duration) {
	v.heldUntil = max(v.heldUntil, now+lease)
	v.need(now, lease)
}

// Promised returns the highest epoch in which this voter has supported a candidate for primary, even before a
// restart. The node must not accept or acknowledge commits from lower epochs.
func (v *Voter) Promised() uint64 { return v.promised }

// Renew reports whether the voter grants a primary's request to renew its lease. The voter refuses if it has
// supported a candidate in a higher epoch, or knows that this primary has stopped writing.
//
// It also refuses a lease longer than [Voter.Record], because a restarted voter would support another candidate
// before that lease expired.
func (v *Voter) Renew(now time.Duration, epoch uint64, lease time.Duration) bool {
	if epoch < v.promised || epoch <= v.fenced || lease > v.record {
		return false
	}
	v.hold(now, max(lease, v.timing.Lease))
	return true
}

// BecomePrimary records that this node is primary in the given epoch. The voter then withholds its vote from
// all candidates until one of these calls:
//   - [Voter.Deposed]
//   - [Voter.Fenced], with this epoch or a higher one
func (v *Voter) BecomePrimary(epoch uint64) { v.primaryEpoch = epoch }

// Call Deposed when this node stops being primary but its databases may still be writable. The voter then makes
// candidates wait for this node's old lease to expire. The wait lasts as long as the longest possible lease,
// which [Voter.Record] returns. [Voter.Fenced] can end the wait early.
func (v *Voter) Deposed(now time.Duration) {
	v.primaryEpoch = 0
	v.hold(now, v.record)
}

// Call Fenced when a primary reports that writes have stopped permanently in the given epoch and all lower
// ones. The voter then rejects lease renewal requests from those epochs. It may also vote for a new primary
// before their leases expire.
func (v *Voter) Fenced(epoch uint64) {
	v.fenced = max(v.fenced, epoch)
	if v.primaryEpoch <= epoch {
		v.primaryEpoch = 0
	}
}

// FencedUpTo returns the highest epoch passed to [Voter.Fenced]. Writes have stopped permanently in that epoch
// and all earlier ones.
func (v *Voter) FencedUpTo() uint64 { return v.fenced }

// Decision says whether a voter supports a candidate that wants to become primary. It is the result of
// [Voter.Ask].
type Decision struct {
	// The Answer field is true if the voter supports the candidate. The caller must save the candidate's epoch
	// to disk before responding.
	Answer bool
	// Refuse is true if the voter rejects the candidate, because it has already accepted a higher epoch.
	Refuse bool
	// Wait is positive if the old primary may still be writing. Call [Voter.Ask] again after this long, or as
	// soon as that primary reports that it has stopped.
	Wait time.Duration
}

// Ask decides whether the voter may support a candidate that wants to become primary in the given epoch.
//
// Despite its name, the term argument is an epoch: the previous primary's, or zero if there was none. If
// [Voter.Fenced] has reported that writes in that epoch have stopped, the candidate need not wait for the old
// lease to expire.
//
// After agreeing, the voter refuses lease renewals for epochs below the candidate's. To make that survive a
// restart, the caller must save the candidate's epoch to disk before responding.
func (v *Voter) Ask(now time.Duration, epoch, term uint64) Decision {
	if epoch < v.promised {
		return Decision{Refuse: true}
	}
	if v.primaryEpoch != 0 {
		return Decision{Wait: v.timing.Renewal}
	}
	if v.fenced < term && now < v.heldUntil {
		return Decision{Wait: v.heldUntil - now}
	}
	v.promised = epoch
	return Decision{Answer: true}
}
