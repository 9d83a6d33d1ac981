package lease

import (
	"maps"
	"time"
)

// Voter is the side of the lease that grants renewals. Each grant is a promise to support no other
// candidate until the lease expires. Every node has one Voter for the lifetime of its process, including
// the primary.
//
// The voter's "record" is the longest lease duration that it may grant. The record must be on disk before
// the first such grant, because a restarted voter has forgotten its grants and waits for the recorded
// duration instead. The caller stores the record: see [Voter.NextRecord].
type Voter struct {
	timing       Timing        // the configured timing; this voter may always grant a lease of timing.Lease
	promised     uint64        // highest candidate epoch that Ask has accepted; lower epochs are refused
	started      time.Duration // process start time
	heldUntil    time.Duration // candidates must wait until then, because a granted lease may still be valid
	fenced       uint64        // highest epoch in which no primary can write any more
	primaryEpoch uint64        // this node's epoch while it may write; otherwise 0

	record time.Duration // the longest lease duration that this voter may grant now
	// needed maps each lease duration above timing.Lease that is in use to the time when that use ends. Until
	// then, the maximum duration stored on disk must not fall below it.
	needed map[time.Duration]time.Duration
}

// NewVoter returns the voter of a process that started at the given time. promised is the highest epoch
// that the node has ever promised, as read from disk.
func NewVoter(timing Timing, promised uint64, started time.Duration) *Voter {
	return &Voter{timing: timing, promised: promised, started: started, heldUntil: started + timing.Lease,
		record: timing.Lease, needed: map[time.Duration]time.Duration{}}
}

// Restore sets the maximum lease duration that the process found on disk, and extends the startup wait to
// that duration. Call it before any other method.
func (v *Voter) Restore(record time.Duration) {
	v.Recorded(record)
	v.hold(v.started, v.record)
}

// Record returns the longest lease that the voter may promise now.
func (v *Voter) Record() time.Duration { return v.record }

// Limit returns the given lease duration, capped at [Voter.Record], the maximum that is stored on disk. As a
// side effect, the next [Voter.NextRecord] asks for the full duration to be stored.
//
// A voter calls it for each renewal that it receives. A primary calls it on its own Voter for each renewal
// that it sends, and requests no more than the result. So when a former primary waits for the stored
// duration, after [Voter.Deposed] or a restart, its own lease has expired by the end.
func (v *Voter) Limit(now, lease time.Duration) time.Duration {
	covered := min(lease, v.record)
	v.need(now, lease)
	v.need(now, covered)
	return covered
}

// NextRecord returns the maximum lease duration that the caller should store on disk. That is at least floor,
// and enough for every promise, request and wait that has not expired. Only one write may be in progress at a
// time.
//
// If the result is lower than [Voter.Record], it takes effect immediately. If it is higher, it takes effect
// when the caller has stored it and calls [Voter.Recorded].
func (v *Voter) NextRecord(now, floor time.Duration) time.Duration {
	maps.DeleteFunc(v.needed, func(_, until time.Duration) bool { return now >= until })
	next := max(v.timing.Lease, floor)
	for lease := range v.needed {
		next = max(next, lease)
	}
	v.record = min(v.record, next)
	return next
}

// Recorded allows the voter to grant leases up to the given duration. Call it once the result of the last
// [Voter.NextRecord] is on disk.
func (v *Voter) Recorded(record time.Duration) { v.record = max(v.timing.Lease, record) }

// need makes NextRecord return at least lease until the time now+lease. A voter that restarts meanwhile then
// finds that duration on disk and waits long enough.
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

// Renew handles a primary's renewal and reports whether the voter grants it. It refuses an epoch that is
// fenced or lower than [Voter.Promised]. It also refuses a lease longer than [Voter.Record], which is how
// long it would wait after a restart.
func (v *Voter) Renew(now time.Duration, epoch uint64, lease time.Duration) bool {
	if epoch < v.promised || epoch <= v.fenced || lease > v.record {
		return false
	}
	v.hold(now, max(lease, v.timing.Lease))
	return true
}

// BecomePrimary records that this node is primary in an epoch. [Voter.Ask] then accepts no candidate until
// Deposed is called, or Fenced is called for this epoch or a higher one.
func (v *Voter) BecomePrimary(epoch uint64) { v.primaryEpoch = epoch }

// Deposed records that this node's term as primary has ended while some databases may still be writable.
// Candidates must then wait for the duration [Voter.Record], which outlasts every lease that this node has
// requested.
func (v *Voter) Deposed(now time.Duration) {
	v.primaryEpoch = 0
	v.hold(now, v.record)
}

// Fenced records a primary's notice that nothing can be written in epoch or any lower one.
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
	Answer bool          // granted: the caller stores the promised epoch durably, then responds
	Refuse bool          // rejected, because the voter has already accepted a higher epoch
	Wait   time.Duration // if neither is set: retry after this long, or after the next call to Voter.Fenced
}

// Ask decides whether the voter may report its database positions to the candidate for epoch. The term
// argument is the epoch of the last primary before that candidate, or zero if there was none. If the
// decision is Answer, the voter refuses renewals for lower epochs from then on. The caller must make that
// durable before it responds.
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
