package lease

import (
	"maps"
	"time"
)

// Voter is the side of the lease that grants renewals. Each grant is a promise to support no other candidate
// until the lease expires. Every node, including the primary, has one Voter for the lifetime of its process.
//
// The voter's "record" is the longest lease duration that it may grant. A restarted voter has forgotten its
// grants, so it makes candidates wait for the recorded duration instead. A longer duration must therefore be on
// disk before the voter grants it. The caller stores the record: see [Voter.NextRecord].
type Voter struct {
	// timing is the configured timing. The voter may grant a lease of up to timing.Lease without first storing
	// that duration on disk.
	timing   Timing
	promised uint64        // highest candidate epoch that Ask has accepted; lower epochs are refused
	started  time.Duration // process start time
	// heldUntil is the time until which candidates must wait, because a lease that this voter granted may still
	// be valid.
	heldUntil time.Duration
	fenced    uint64 // highest epoch in which no primary can write any more
	// primaryEpoch is this node's epoch while it is primary, and 0 otherwise.
	primaryEpoch uint64

	// record is the longest lease duration that this voter may currently grant. It exceeds the configured
	// duration only if the longer value is recorded on disk.
	record time.Duration
	// needed keeps the maximum lease duration on disk from being lowered too early. Each key is a duration,
	// longer than the configured one, that a recent renewal or a wait relies on. The value is the time until
	// which the stored maximum must cover that duration.
	needed map[time.Duration]time.Duration
}

// NewVoter returns the voter of a process that started at the given time. The promised argument is the highest
// candidate epoch that the node has ever accepted, as read from disk.
func NewVoter(timing Timing, promised uint64, started time.Duration) *Voter {
	return &Voter{timing: timing, promised: promised, started: started, heldUntil: started + timing.Lease,
		record: timing.Lease, needed: map[time.Duration]time.Duration{}}
}

// Restore tells the voter the longest lease duration that it was allowed to grant before the process restarted,
// as read from disk. Such a lease may still be valid, so the voter makes candidates wait that long from the
// process's start. Call Restore before any other method.
func (v *Voter) Restore(record time.Duration) {
	v.Recorded(record)
	v.hold(v.started, v.record)
}

// Record returns the longest lease duration that the voter may currently grant. That is the duration recorded
// on disk, but at least the configured one.
func (v *Voter) Record() time.Duration { return v.record }

// Limit returns the given lease duration, capped at the maximum that this node has stored on disk
// ([Voter.Record]). It also notes the uncapped duration, so that [Voter.NextRecord] tells the caller to raise
// the stored maximum.
//
// A voter calls Limit for each renewal that it receives. A primary calls Limit on its own Voter for each
// renewal that it sends, and requests no more than the result. A primary's lease is thus never longer than its
// stored maximum. After a restart or the end of its term, waiting for that maximum outlasts the lease.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	covered := min(lease, v.record)
	v.need(now, lease)
	v.need(now, covered)
	return covered
}

// NextRecord returns the maximum lease duration that the caller should store on disk. The result is at least
// the floor argument and the configured duration. It also covers each unexpired lease that this node has
// granted or been asked for, and any time for which candidates must still wait. Only one write may be in
// progress at a time.
//
// If the result is below the current maximum ([Voter.Record]), the voter stops granting longer leases
// immediately. If the result is higher, the voter grants the longer lease only after the caller has stored it
// and called [Voter.Recorded].
func (v *Voter) NextRecord(now, floor time.Duration) time.Duration {
	maps.DeleteFunc(v.needed, func(_, until time.Duration) bool { return now >= until })
	next := max(v.timing.Lease, floor)
	for lease := range v.needed {
		next = max(next, lease)
	}
	v.record = min(v.record, next)
	return next
}

// Recorded allows the voter to grant leases up to the given duration. Call it after storing that duration on
// disk. The duration must be the latest result of [Voter.NextRecord].
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// need notes that a lease of the given duration starts now. Until that lease expires, NextRecord keeps the
// maximum duration on disk at least as long. A voter that restarts meanwhile then waits long enough.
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

// Promised returns the highest candidate epoch that [Voter.Ask] has accepted, in this process or an earlier
// one. The node must not accept or acknowledge anything from a lower epoch.
func (v *Voter) Promised() uint64 { return v.promised }

// Renew handles a primary's request to renew its lease, and reports whether the voter grants it. The voter
// refuses if it has accepted a candidate with a higher epoch, or has been told that writes in this epoch have
// stopped. It also refuses a lease longer than the maximum stored on disk ([Voter.Record]), because after a
// restart it would wait only for that maximum.
func (v *Voter) Renew(now time.Duration, epoch uint64, lease time.Duration) bool {
	if epoch < v.promised || epoch <= v.fenced || lease > v.record {
		return false
	}
	v.hold(now, max(lease, v.timing.Lease))
	return true
}

// BecomePrimary records that this node is primary in an epoch. The voter then supports no candidate until it is
// told that the term has ended, through [Voter.Deposed] or [Voter.Fenced].
func (v *Voter) BecomePrimary(epoch uint64) { v.primaryEpoch = epoch }

// Deposed records that this node's term as primary has ended while some databases may still be writable. The
// voter then makes candidates wait for the longest lease duration that it may grant. That wait outlasts every
// lease that this node has requested.
func (v *Voter) Deposed(now time.Duration) {
	v.primaryEpoch = 0
	v.hold(now, v.record)
}

// Fenced records a primary's notice that writes have stopped permanently in the given epoch and in all lower
// epochs.
func (v *Voter) Fenced(epoch uint64) {
	v.fenced = max(v.fenced, epoch)
	if v.primaryEpoch <= epoch {
		v.primaryEpoch = 0
	}
}

// FencedUpTo returns the highest epoch in which no primary can write any more, as reported to
// [Voter.Fenced].
func (v *Voter) FencedUpTo() uint64 { return v.fenced }

// Decision is a voter's decision on a candidate's request for its database positions.
type Decision struct {
	// Answer is true if the voter accepts the candidate. The caller must store the candidate's epoch durably,
	// and then send the candidate its database positions.
	Answer bool
	// Refuse is true if the voter rejects the candidate, because it has already accepted a higher epoch.
	Refuse bool
	// Wait is set if the voter neither accepts nor rejects the candidate yet. The caller asks again after this
	// long, or after the next call to [Voter.Fenced].
	Wait time.Duration
}

// Ask decides whether the voter may support a candidate by reporting its database positions. The epoch argument
// is the candidate's epoch. The term argument is the epoch of the previous primary, or zero if there was none.
//
// Once the voter accepts the candidate, it refuses lease renewals for lower epochs. The caller must store the
// candidate's epoch on disk before it responds, so that the refusal survives a restart.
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
