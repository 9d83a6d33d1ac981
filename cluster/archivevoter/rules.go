package archivevoter

import "time"

// Verdict is the voter's decision on a request.
type Verdict int

// The decisions that the archive, acting as a Raft voter, can make on a request from a host.
const (
	// Write grants the request, but the grant counts only after the voter's new state has been written to the
	// archive.
	Write    Verdict = iota
	Agreed           // request granted without a change to the voter's stored state
	Higher           // request denied: the voter knows a higher Raft term
	Voted            // vote denied: the voter has voted for another node in this term
	Newer            // vote denied: the voter's log is more up to date than the candidate's
	Claimed          // request denied: another host may still hold the primary's lease
	Electing         // request denied: another host was just elected and needs time to acquire the lease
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

// Stands reports whether the lease c still prevents a host from getting the archive's vote. Only a lease of
// another host can do so.
//
// The lease ends once it has gone t.Lease without a renewal; seen is how long it has gone so far. It also ends
// if its holder is known to have stopped writing. That is known for all epochs up to and including fenced.
func (c Claim) Stands(self string, fenced uint64, seen time.Duration, t Timing) bool {
	return c.Node != "" && c.Node != self && c.Epoch > fenced && seen < t.Lease
}

// covers reports whether a Raft log that ends at the given index and term is at least as up to date as the
// archive voter's log.
func (r *Record) covers(index, term uint64) bool {
	ownIndex, ownTerm := r.Raft.Last()
	return term > ownTerm || term == ownTerm && index >= ownIndex
}

// Vote decides whether the archive, acting as a Raft voter, votes for a candidate. If the decision changes the
// voter's state, Vote returns the new state for the caller to store. The caller sets claimActive if another
// host may still hold the primary's lease, and Vote then denies the request.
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

// Lead returns a copy of r that holds a Raft leader's log. If the leader is also the primary, it can renew its
// lease and store its unarchived commits in the same step. A zero claim leaves the lease unchanged, and a nil
// held leaves the commits unchanged.
//
// Lead rejects a leader whose term is below the one in r.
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

// Ask decides on a request from a Raft leader that wants to become primary and needs the database positions
// stored in r. Ask denies the request if r has a higher term, or if another host may still hold the lease.
//
// Granting the request shuts out earlier primaries. The returned state has the leader's term, so writes from
// earlier terms are rejected. A lease left over from an earlier epoch is removed, whichever host held it.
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

// Release returns a copy of r without the given node's lease. It changes nothing unless that node holds the
// lease, in the given epoch or an earlier one. The unarchived commits stay in the copy, because the next
// primary may need them.
func (r *Record) Release(node string, epoch uint64) (*Record, Verdict) {
	if r.Lease.Node != node || r.Lease.Epoch > epoch {
		return nil, Agreed
	}
	next := *r
	next.Lease = Claim{}
	return &next, Write
}

// Lift helps a host whose Raft log is behind the log stored in the archive. Raft accepts entries only from a
// leader, so the archive must briefly act as one. Lift returns a state in which the archive has started a new
// term and voted for itself.
//
// The term, lastIndex and lastTerm arguments describe the host. Nothing changes if its log is up to date, or if
// another host may still hold the lease.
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
