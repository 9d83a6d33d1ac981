package archivevoter

import "time"

// Rival keeps the two hosts of a cluster from disrupting each other's elections. It notices when the archive
// voter (an object store that casts the third vote) votes for the other host, so that this host can back off.
// Otherwise two partitioned hosts could keep undoing each other's elections. Safety does not depend on the
// back-off. The zero value is ready to use.
type Rival struct {
	seen       bool
	observedAt time.Duration // when this host last read or wrote the archive voter's state
	voteTerm   uint64        // Raft term in which the archive last voted, as far as this host knows
	epoch      uint64        // highest epoch in which a primary was seen to hold the lease
	// rounds counts how often this host has seen the archive vote for a competing host, up to maxRounds. The
	// higher the count, the longer this host postpones its own election. The count is reset when a primary
	// acquires the lease in a new epoch.
	rounds    int
	electedAt time.Duration // when this host last noticed that the archive had voted for a competing host
	pending   bool
}

// maxRounds caps how long a host postpones its own election. The delay grows by one step each time the archive
// votes for a competing host, up to this many steps.
const maxRounds = 10

// See checks whether the archive has just voted for a competing host, in which case this host postpones its own
// election. Call See after each read or write of the archive's voting state, with own set if this host wrote
// that state.
//
// A vote counts only if it is known to be recent: it must have appeared since the previous call, and that call
// must be less than t.Lease ago.
func (o *Rival) See(r *Record, own bool, now time.Duration, t Timing) {
	switch {
	// A new primary has acquired the lease, so the election is over and this host can stop postponing its own.
	case r.Lease.Epoch > o.epoch:
		o.pending, o.rounds = false, 0
	case own:
		o.pending = false
	case o.seen && r.Raft.VoteTerm != o.voteTerm && now-o.observedAt < t.Lease:
		o.pending, o.electedAt, o.rounds = true, now, min(o.rounds+1, maxRounds)
	}
	o.seen, o.observedAt, o.voteTerm, o.epoch = true, now, r.Raft.VoteTerm, max(o.epoch, r.Lease.Epoch)
}

// AtWork reports whether this host should postpone its own election because the archive recently voted for a
// competing host. Each such vote in a row makes AtWork return true for longer, up to a limit.
func (o *Rival) AtWork(now time.Duration, t Timing) bool {
	return o.pending && now-o.electedAt < time.Duration(o.rounds)*t.Renewal
}

// Vote is like [Record.Vote], but protects a competing host that has just won the archive's vote. While that
// host is given time to become primary, Vote casts no further vote and grants no pre-vote. It returns
// [Electing] instead.
func (o *Rival) Vote(r *Record, c Candidate, claimActive bool, now time.Duration, t Timing) (*Record, Verdict) {
	next, verdict := r.Vote(c, claimActive)
	if o.AtWork(now, t) && (verdict == Write || c.Pre && verdict != Claimed) {
		return nil, Electing
	}
	return next, verdict
}
