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
	// timing is the configured timing. A restarted voter waits at least timing.Lease before it supports a
	// candidate, so leases up to that length are always safe to grant.
	timing   Timing
	promised uint64        // highest epoch of any candidate that this voter has accepted; lower epochs are refused
	started  time.Duration // reading of the node's monotonic clock when the process started
	// heldUntil is the time until which candidates must wait, because a lease that this voter granted may still
	// be valid.
	heldUntil time.Duration
	fenced    uint64 // writes have stopped permanently in this epoch and all earlier ones
	// primaryEpoch is this node's epoch while it is primary, and 0 otherwise.
	primaryEpoch uint64

	// The record field is the longest lease that this voter may grant now. It is the configured lease duration,
	// or a longer one that has been saved to disk.
	record time.Duration
	// The needed map holds, for each lease duration in use above timing.Lease, the time when the last such
	// lease expires. Until then, [Voter.NextRecord] must not return less.
	needed map[time.Duration]time.Duration
}

// NewVoter returns the voter of a process that started at the given time. The promised argument is the highest
// candidate epoch that the node has ever accepted, as read from disk.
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

// The Record method returns the longest lease that the voter may grant now, which is at least the configured
// lease duration.
func (v *Voter) Record() time.Duration { return v.record }

// Limit caps a lease duration at the time that this node would wait after a restart for old leases to expire.
// Call it for each renewal that this node receives or sends.
//
// Limit also remembers the full duration, so that [Voter.NextRecord] can raise the cap for later renewals.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	covered := min(lease, v.record)
	v.need(now, lease)
	v.need(now, covered)
	return covered
}

// NextRecord returns the duration that the caller should save to disk, to tell a restarted voter how long its
// earlier leases could last. The result covers every lease that may still be running, and is at least floor and
// the configured lease duration.
//
// A lower value limits new leases immediately. A higher one applies only after the caller has saved it and
// called [Voter.Recorded]. Only one save may be in progress at a time.
func (v *Voter) NextRecord(now, floor time.Duration) time.Duration {
	maps.DeleteFunc(v.needed, func(_, until time.Duration) bool { return now >= until })
	next := max(v.timing.Lease, floor)
	for lease := range v.needed {
		next = max(next, lease)
	}
	v.record = min(v.record, next)
	return next
}

// Call Recorded after saving the latest result of [Voter.NextRecord] to disk. The voter may then grant leases
// that long, because it will know to wait them out after a restart.
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// need keeps [Voter.NextRecord] from returning less than the given duration until a lease of that length,
// starting now, has expired.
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
// It also refuses a lease that is longer than the voter would wait out after a restart; see [Voter.Limit].
func (v *Voter) Renew(now time.Duration, epoch uint64, lease time.Duration) bool {
	if epoch < v.promised || epoch <= v.fenced || lease > v.record {
		return false
	}
	v.hold(now, max(lease, v.timing.Lease))
	return true
}

// BecomePrimary records that this node is primary in an epoch. The voter then supports no candidate until
// [Voter.Deposed] is called, or [Voter.Fenced] is called for this epoch or a higher one.
func (v *Voter) BecomePrimary(epoch uint64) { v.primaryEpoch = epoch }

// Call Deposed when this node stops being primary but its databases may still be writable. The voter then makes
// candidates wait until the longest lease that this node could hold has expired.
func (v *Voter) Deposed(now time.Duration) {
	v.primaryEpoch = 0
	v.hold(now, v.record)
}

// Call Fenced when a primary reports that writes have stopped permanently in the given epoch and all lower
// ones. The voter then stops renewing those epochs' leases, and need not wait for them to expire.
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

// Ask decides whether the voter may support a candidate that wants to become primary in the given epoch. The
// last argument is the previous primary's epoch, or zero if there was none.
//
// Once the voter supports the candidate, it refuses lease renewals for lower epochs. To make that survive a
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
