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
	// The rounds field counts the other host's Raft election wins since a new primary last acquired the lease,
	// up to maxRounds. Each win lengthens the time for which this host stays out of elections.
	rounds    int
	electedAt time.Duration // when this host last noticed that the other host had won an election
	pending   bool
}

// When one host wins a Raft election, the other stays out of elections for a while. That pause grows by
// Timing.Renewal with each win that produces no primary, up to maxRounds * Timing.Renewal.
const maxRounds = 10

// The See method detects that the other host has just won a Raft election, so that this host backs off and lets
// the winner become primary. Call it after each read or write of the stored [Record]. The own argument is true
// if this host wrote the Record.
//
// A new vote in the Record starts a back-off only if the previous call was less than t.Lease ago. Otherwise the
// election could be long past.
func (o *Rival) See(r *Record, own bool, now time.Duration, t Timing) {
	switch {
	// A new primary holds the lease, so the election is over. Reset the back-off.
	case r.Lease.Epoch > o.epoch:
		o.pending, o.rounds = false, 0
	case own:
		o.pending = false
	case o.seen && r.Raft.VoteTerm != o.voteTerm && now-o.observedAt < t.Lease:
		o.pending, o.electedAt, o.rounds = true, now, min(o.rounds+1, maxRounds)
	}
	o.seen, o.observedAt, o.voteTerm, o.epoch = true, now, r.Raft.VoteTerm, max(o.epoch, r.Lease.Epoch)
}

// AtWork reports whether this host should stay out of elections because its peer was just elected Raft leader
// and still needs time to become primary. The pause grows with each election that produces no primary, up to a
// limit.
func (o *Rival) AtWork(now time.Duration, t Timing) bool {
	return o.pending && now-o.electedAt < time.Duration(o.rounds)*t.Renewal
}

// Vote is like [Record.Vote], but does not disrupt a newly elected Raft leader that is still becoming primary.
// While [Rival.AtWork] is true, it answers [Electing] instead of granting a new vote or pre-vote.
func (o *Rival) Vote(r *Record, c Candidate, claimActive bool, now time.Duration, t Timing) (*Record, Verdict) {
	next, verdict := r.Vote(c, claimActive)
	if o.AtWork(now, t) && (verdict == Write || c.Pre && verdict != Claimed) {
		return nil, Electing
	}
	return next, verdict
}
