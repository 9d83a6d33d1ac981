package archivevoter

import "time"

// Rival tracks elections in which the other host received the archive voter's vote, so that this host can
// back off. Otherwise two partitioned hosts would undo each other's elections, indefinitely if one takes
// longer than the other's timeout. Safety does not depend on it. The zero value is ready to use.
type Rival struct {
	seen       bool
	observedAt time.Duration // when See was last called
	voteTerm   uint64        // Raft.VoteTerm of the record last passed to See
	epoch      uint64        // highest epoch seen in a lease claim
	// number of the other host's elections since a primary last claimed the lease in a new epoch; at most
	// maxRounds
	rounds    int
	electedAt time.Duration // when the other host's latest election was seen
	pending   bool
}

// maxRounds is the number of elections after which the back-off stops growing.
const maxRounds = 10

// See updates the back-off from a record that was just read or written. The own flag means that this host
// wrote the record. A new vote in the record starts a back-off only if See was also called less than
// t.Lease ago. Otherwise the election may be long over.
func (o *Rival) See(r *Record, own bool, now time.Duration, t Timing) {
	switch {
	case r.Lease.Epoch > o.epoch: // The record has a lease claim in a new epoch, so the elections are over.
		o.pending, o.rounds = false, 0
	case own:
		o.pending = false
	case o.seen && r.Raft.VoteTerm != o.voteTerm && now-o.observedAt < t.Lease:
		o.pending, o.electedAt, o.rounds = true, now, min(o.rounds+1, maxRounds)
	}
	o.seen, o.observedAt, o.voteTerm, o.epoch = true, now, r.Raft.VoteTerm, max(o.epoch, r.Lease.Epoch)
}

// AtWork reports whether this host should back off because the other host was elected recently. The
// back-off grows with each election that did not lead to a lease.
func (o *Rival) AtWork(now time.Duration, t Timing) bool {
	return o.pending && now-o.electedAt < time.Duration(o.rounds)*t.Renewal
}

// Vote is like [Record.Vote], but avoids disrupting the other host's recent election. During the back-off
// ([Rival.AtWork]) it returns Electing instead of granting a new vote. Pre-votes also get Electing during
// that time, unless their verdict is Claimed.
func (o *Rival) Vote(r *Record, c Candidate, claimActive bool, now time.Duration, t Timing) (*Record, Verdict) {
	next, verdict := r.Vote(c, claimActive)
	if o.AtWork(now, t) && (verdict == Write || c.Pre && verdict != Claimed) {
		return nil, Electing
	}
	return next, verdict
}
