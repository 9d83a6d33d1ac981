package archivevoter

import "time"

// Rival keeps the two hosts of a cluster from disrupting each other's elections. It notices when the archive
// voter (an object store that casts the third vote) votes for the other host, so that this host can back off.
// Otherwise two partitioned hosts could keep undoing each other's elections. Safety does not depend on the
// back-off. The zero value is ready to use.
type Rival struct {
	seen       bool
	observedAt time.Duration // when this host last read or wrote the archive voter's state
	voteTerm   uint64        // term of the archive voter's latest vote, as last seen by this host
	epoch      uint64        // highest epoch in which a primary was seen to hold the lease
	// rounds counts the other host's elections, up to maxRounds, and scales this host's back-off. It is reset
	// when a primary acquires the lease in a new epoch.
	rounds    int
	electedAt time.Duration // when the other host's latest election was seen
	pending   bool
}

// maxRounds caps how long a host backs off after the other host's election. The back-off grows with each
// consecutive election, up to this many.
const maxRounds = 10

// See inspects the archive voter's state, which was just read or written, to detect an election of the other
// host. The own argument is true if this host wrote that state.
//
// A new vote for the other host makes this host back off from elections. The vote is ignored if this is the
// first call, or if the previous call was at least t.Lease ago. In those cases the election may be long over.
func (o *Rival) See(r *Record, own bool, now time.Duration, t Timing) {
	switch {
	case r.Lease.Epoch > o.epoch: // A primary has acquired the lease in a new epoch, so there is no election left to back off from.
		o.pending, o.rounds = false, 0
	case own:
		o.pending = false
	case o.seen && r.Raft.VoteTerm != o.voteTerm && now-o.observedAt < t.Lease:
		o.pending, o.electedAt, o.rounds = true, now, min(o.rounds+1, maxRounds)
	}
	o.seen, o.observedAt, o.voteTerm, o.epoch = true, now, r.Raft.VoteTerm, max(o.epoch, r.Lease.Epoch)
}

// AtWork reports whether this host should postpone its own election because the cluster's other host was
// elected recently. The delay grows with each such election, until a primary acquires the lease in a new epoch.
func (o *Rival) AtWork(now time.Duration, t Timing) bool {
	return o.pending && now-o.electedAt < time.Duration(o.rounds)*t.Renewal
}

// Vote decides on a vote request like [Record.Vote], but avoids disrupting the other host's recent election.
// While [Rival.AtWork] reports such an election, Vote denies new votes with the verdict [Electing]. It denies
// pre-votes in the same way, unless they are already denied because the other host holds the lease.
func (o *Rival) Vote(r *Record, c Candidate, claimActive bool, now time.Duration, t Timing) (*Record, Verdict) {
	next, verdict := r.Vote(c, claimActive)
	if o.AtWork(now, t) && (verdict == Write || c.Pre && verdict != Claimed) {
		return nil, Electing
	}
	return next, verdict
}
