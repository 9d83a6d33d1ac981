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
	// The timing field is the configured timing. A restarted voter has forgotten its grants, so it waits at
	// least timing.Lease before it supports a candidate. Leases up to that length are therefore always safe to
	// grant.
	timing   Timing
	promised uint64        // highest epoch of any candidate that this voter has accepted; lower epochs are refused
	started  time.Duration // reading of the node's monotonic clock when the process started
	// heldUntil is the time until which candidates must wait, because a lease that this voter granted may still
	// be valid.
	heldUntil time.Duration
	fenced    uint64 // writes have stopped permanently in this epoch and all earlier ones
	// primaryEpoch is this node's epoch while it is primary, and 0 otherwise.
	primaryEpoch uint64

	// The record field is the longest lease that this voter may grant now. It exceeds the configured lease
	// duration only once the longer value is on disk, where it tells a restarted voter how long to wait.
	record time.Duration
	// The needed field maps each lease duration above timing.Lease to the expiry time of the last lease of that
	// length. Until that time, [Voter.NextRecord] returns at least that duration.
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

// The Record method returns the longest lease that the voter may grant now. That is the configured lease
// duration, or a longer one that is recorded on disk.
func (v *Voter) Record() time.Duration { return v.record }

// After a restart, this node waits a limited time for old leases to expire, so a longer lease would be unsafe.
// Limit shortens the given lease duration to that limit. Call it for each renewal that this node receives or
// sends.
//
// Limit also remembers the full duration, so that [Voter.NextRecord] can raise the limit for later renewals.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	covered := min(lease, v.record)
	v.need(now, lease)
	v.need(now, covered)
	return covered
}

// NextRecord returns the maximum lease duration that the caller should save to disk. A restarted voter waits
// that long for its earlier leases to expire. The result covers every lease that may still be running, and is
// at least floor and the configured lease duration.
//
// If the result is below the current maximum, it limits new leases immediately. To raise the maximum, save the
// result and then call [Voter.Recorded]. Only one save may be in progress at a time.
func (v *Voter) NextRecord(now, floor time.Duration) time.Duration {
	maps.DeleteFunc(v.needed, func(_, until time.Duration) bool { return now >= until })
	next := max(v.timing.Lease, floor)
	for lease := range v.needed {
		next = max(next, lease)
	}
	v.record = min(v.record, next)
	return next
}

// Call Recorded after saving the latest duration from [Voter.NextRecord] to disk. The voter may then grant
// leases of up to that duration, because after a restart it will know how long to wait for them to expire.
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// The need method notes that a lease of the given duration may be starting now. Until that lease expires,
// [Voter.NextRecord] keeps the saved maximum lease duration at least that high.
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

// BecomePrimary records that this node is primary in the given epoch. From then on, v supports no candidate.
// Calling [Voter.Deposed] ends that state. So does calling [Voter.Fenced] with this epoch or a higher one.
func (v *Voter) BecomePrimary(epoch uint64) { v.primaryEpoch = epoch }

// Call Deposed when this node stops being primary but its databases may still be writable. Candidates must then
// wait for this node's old lease to expire, so v withholds its support for the maximum lease duration,
// [Voter.Record].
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
// term argument is the previous primary's epoch, or zero if there was none. If that primary is known to have
// stopped writing, the candidate need not wait for its lease to expire.
//
// After agreeing, the voter refuses lease renewals for lower epochs. To make that survive a restart, the caller
// must save the candidate's epoch to disk before responding.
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
