package archivevoter

import "time"

// Verdict is the voter's decision on a request.
type Verdict int

// The archive voter's possible decisions on a request, such as a request for its vote.
const (
	Write    Verdict = iota // request granted, once the voter's new state is stored
	Agreed                  // request granted without a change to the voter's stored state
	Higher                  // request denied: the voter knows a higher Raft term
	Voted                   // vote denied: the voter has voted for another node in this term
	Newer                   // vote denied: the voter's log is more up to date than the candidate's
	Claimed                 // request denied: another host may still hold the primary's lease
	Electing                // request denied: another host was just elected and needs time to acquire the lease
)

// String implements [fmt.Stringer], for logs.
func (v Verdict) String() string {
	return [...]string{"written", "agreed", "the archive has a higher term", "the archive voted for another node",
		"the archive's log is newer",
		"the other host's lease claim is still valid", "the other host is being elected"}[v]
}

// Yes reports whether the request was granted.
func (v Verdict) Yes() bool { return v == Write || v == Agreed }

// Candidate is a Raft vote request.
type Candidate struct {
	Node      string
	Term      uint64
	LastIndex uint64
	LastTerm  uint64
	Pre       bool // pre-vote: only asks whether the vote would be granted
}

// Stands reports whether c, a primary's lease stored in the archive, still prevents the host with the ID self
// from getting the archive's vote. A lease does not block its own holder, and stops blocking other hosts in two
// cases:
//   - The seen argument, which is how long the host has seen the lease go without renewal, reaches t.Lease.
//   - The lease's epoch is at most the fenced argument, which is the highest epoch whose primary is known to
//     have stopped writing.
func (c Claim) Stands(self string, fenced uint64, seen time.Duration, t Timing) bool {
	return c.Node != "" && c.Node != self && c.Epoch > fenced && seen < t.Lease
}

// covers reports whether a Raft log that ends at the given index and term is at least as up to date as the
// archive voter's log.
func (r *Record) covers(index, term uint64) bool {
	ownIndex, ownTerm := r.Raft.Last()
	return term > ownTerm || term == ownTerm && index >= ownIndex
}

// Vote decides on a Raft vote request, and returns the archive voter's new state if that state must be stored.
// The claimActive argument is true if a host other than the candidate may still hold the primary's lease. The
// vote is then denied.
func (r *Record) Vote(c Candidate, claimActive bool) (*Record, Verdict) {
	switch {
	case claimActive:
		return nil, Claimed
	case !r.covers(c.LastIndex, c.LastTerm):
		return nil, Newer
	case c.Pre:
		return nil, Agreed
	case r.Raft.Term > c.Term:
		return nil, Higher
	case r.Raft.VoteTerm == c.Term && r.Raft.Vote != c.Node:
		return nil, Voted
	case r.Raft.VoteTerm == c.Term:
		return nil, Agreed
	}
	next := *r
	next.Raft.Term, next.Raft.VoteTerm, next.Raft.Vote = c.Term, c.Term, c.Node
	return &next, Write
}

// Lead applies a Raft leader's write to the archive voter's state, and returns the result as a copy. The log
// argument replaces the voter's Raft log. The claim argument, if not zero, acquires or renews the primary's
// lease. The held argument, if not nil, replaces the stored unarchived commits. Lead rejects a leader whose
// term is below the voter's.
func (r *Record) Lead(log Raft, claim Claim, held Held) (*Record, Verdict) {
	if r.Raft.Term > log.Term {
		return nil, Higher
	}
	next := *r
	next.Raft = log
	next.Raft.VoteTerm, next.Raft.Vote = r.Raft.VoteTerm, r.Raft.Vote
	if claim != (Claim{}) {
		claim.Count = r.Lease.Count + 1
		next.Lease = claim
	}
	if held != nil {
		next.Held = held
	}
	return &next, Write
}

// Ask decides whether a candidate for primary may learn the archive voter's database positions. The candidate
// is the Raft leader in the given term. Ask denies the request if the voter knows a higher term, or if another
// host may still hold the lease (claimActive).
//
// Otherwise the voter adopts the term, so that it rejects writes from earlier leaders. It also drops any lease
// from an epoch below the candidate's, even the candidate's own.
func (r *Record) Ask(term, epoch uint64, claimActive bool) (*Record, Verdict) {
	switch {
	case r.Raft.Term > term:
		return nil, Higher
	case claimActive:
		return nil, Claimed
	case r.Raft.Term == term && (r.Lease == Claim{} || r.Lease.Epoch >= epoch):
		return nil, Agreed
	}
	next := *r
	next.Raft.Term = term
	if next.Lease.Epoch < epoch {
		next.Lease = Claim{}
	}
	return &next, Write
}

// Release removes the given node's lease from the archive voter's state, unless the lease is from a later epoch
// than the given one. The voter keeps its unarchived commits, because only newer data may replace them.
func (r *Record) Release(node string, epoch uint64) (*Record, Verdict) {
	if r.Lease.Node != node || r.Lease.Epoch > epoch {
		return nil, Agreed
	}
	next := *r
	next.Lease = Claim{}
	return &next, Write
}

// Lift lets the archive voter become Raft leader, so that it can send its log to a host that lacks entries. It
// returns a state in which the voter has voted for itself, in a term above both its own and the given term. The
// host's log ends at lastIndex and lastTerm. Nothing changes if the host's log is up to date, or if another
// host may still hold the lease (claimActive).
func (r *Record) Lift(id string, term, lastIndex, lastTerm uint64, claimActive bool) (*Record, Verdict) {
	switch {
	case claimActive:
		return nil, Claimed
	case r.covers(lastIndex, lastTerm):
		return nil, Agreed
	}
	next := *r
	term = max(term, r.Raft.Term) + 1
	next.Raft.Term, next.Raft.VoteTerm, next.Raft.Vote = term, term, id
	return &next, Write
}
