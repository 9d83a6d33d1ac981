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
	promised uint64        // highest epoch of any candidate that this voter has accepted; lower epochs are refused
	started  time.Duration // reading of the node's monotonic clock when the process started
	// heldUntil is the time until which candidates must wait, because a lease that this voter granted may still
	// be valid.
	heldUntil time.Duration
	fenced    uint64 // writes have stopped permanently in this epoch and all earlier ones
	// primaryEpoch is this node's epoch while it is primary, and 0 otherwise.
	primaryEpoch uint64

	// The record field is the longest lease that this voter may grant now. It can exceed the configured lease
	// duration, but only after the higher limit has been saved to disk.
	record time.Duration
	// needed lists the long leases that may still be running, so that the maximum lease duration on disk is not
	// lowered too early. It maps a lease duration to the time when the last such lease expires. Only durations
	// above the configured one are listed.
	needed map[time.Duration]time.Duration
}

// NewVoter returns the voter of a process that started at the given time. The promised argument is the highest
// candidate epoch that the node has ever accepted, as read from disk.
func NewVoter(timing Timing, promised uint64, started time.Duration) *Voter {
	return &Voter{timing: timing, promised: promised, started: started, heldUntil: started + timing.Lease,
		record: timing.Lease, needed: map[time.Duration]time.Duration{}}
}

// Restore passes in the maximum lease duration that the previous process saved to disk. That process may have
// granted such a lease just before it exited. The voter therefore makes candidates wait that long, counted from
// its own start. Call Restore before any other method.
func (v *Voter) Restore(record time.Duration) {
	v.Recorded(record)
	v.hold(v.started, v.record)
}

// Record returns the longest lease that the voter may grant now. The result is never less than the configured
// lease duration.
func (v *Voter) Record() time.Duration { return v.record }

// Limit caps a requested lease duration at the maximum that this node has saved to disk. It also remembers the
// request, so that [Voter.NextRecord] can raise the maximum.
//
// Call Limit for each renewal that this node receives, and for each one that it sends as primary. The node then
// knows, even after a restart, that no lease it granted or held can last longer than the maximum.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	covered := min(lease, v.record)
	v.need(now, lease)
	v.need(now, covered)
	return covered
}

// NextRecord returns the maximum lease duration that the caller should save to disk next. After a restart, the
// voter waits that long for forgotten leases to expire. The result therefore covers every granted or requested
// lease that may still be running. It is never below floor or the configured lease duration.
//
// A lower maximum takes effect immediately. A higher one takes effect only after the caller has saved it and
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

// Recorded allows the voter to grant leases up to the given duration. Call it after storing that duration on
// disk. The duration must be the latest result of [Voter.NextRecord].
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// need notes that a lease of the given duration starts now. A restarted voter waits out its forgotten leases by
// using a maximum duration saved on disk. This note keeps that maximum from being lowered before the lease
// expires.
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
// stopped.
//
// It also refuses a lease longer than [Voter.Record]. If the voter restarted, it could otherwise support
// another candidate while that lease was still valid.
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

// Deposed records that this node is no longer primary, but that some of its databases may stay writable until
// its lease expires. This node therefore supports no candidate for the maximum lease duration. That is long
// enough, because it never requests a lease above that maximum.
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

// FencedUpTo returns the highest epoch passed to [Voter.Fenced]. Writes have stopped permanently in that epoch
// and all earlier ones.
func (v *Voter) FencedUpTo() uint64 { return v.fenced }

// Decision says whether a voter supports a candidate that wants to become primary. It is the result of
// [Voter.Ask].
type Decision struct {
	// Answer is true if the voter accepts the candidate. The voting node must then save the candidate's epoch
	// to disk before it replies with its own database positions.
	Answer bool
	// Refuse is true if the voter rejects the candidate, because it has already accepted a higher epoch.
	Refuse bool
	// Wait is how long to wait before asking again, if the voter cannot decide yet because the old primary may
	// still be writing. Ask again sooner if the old primary reports that it has stopped.
	Wait time.Duration
}

// Ask decides whether the voter may support a candidate that wants to become primary in the given epoch.
// Despite its name, the last argument is also an epoch: that of the previous primary, or zero if there was
// none.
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
