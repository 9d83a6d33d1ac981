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
	// The rounds field counts the other host's Raft election wins, up to maxRounds. It is reset when a new
	// primary acquires the lease. The higher the count, the longer this host avoids elections, to give the
	// winner time to become primary.
	rounds    int
	electedAt time.Duration // when this host last noticed that the other host had won an election
	pending   bool
}

// maxRounds limits a host's election back-off to maxRounds * Timing.Renewal. A host backs off after its peer
// wins a Raft election, to give the winner time to become primary. Each further win adds Timing.Renewal, until
// a new primary acquires the lease.
const maxRounds = 10

// The See method detects that the other host has just won a Raft election. This host then backs off, so that
// the winner can become primary. Call See after each read or write of the stored [Record]. Pass own=true if
// this host wrote the Record.
//
// If t.Lease or more has passed since the previous call, a newly seen win may be long past. Such a win starts
// no back-off.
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

// The AtWork method reports whether the other host was just elected Raft leader and still needs time to become
// primary. This host should start no election meanwhile. The time allowed grows with each election that
// produces no primary, up to a limit.
func (o *Rival) AtWork(now time.Duration, t Timing) bool {
	return o.pending && now-o.electedAt < time.Duration(o.rounds)*t.Renewal
}

// The Vote method decides whether the archive voter votes for this host. It adds one rule to [Record.Vote]: a
// newly elected leader gets time to become primary. During that time, a new vote or pre-vote is denied with the
// verdict [Electing]; see [Rival.AtWork].
func (o *Rival) Vote(r *Record, c Candidate, claimActive bool, now time.Duration, t Timing) (*Record, Verdict) {
	next, verdict := r.Vote(c, claimActive)
	if o.AtWork(now, t) && (verdict == Write || c.Pre && verdict != Claimed) {
		return nil, Electing
	}
	return next, verdict
}
