package archivevoter

import "time"

// Verdict is the voter's decision on a request.
type Verdict int

// The possible outcomes when a host applies the emulated Raft voter's rules to a request.
const (
	// Write means yes, provided that the caller first stores the updated state in the archive.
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

// The Stands method reports whether c is another host's lease that is still in force. A lease ends in either of
// these cases:
//   - seen >= t.Lease, where "seen" is the time since the last observed renewal.
//   - c.Epoch <= fenced, where "fenced" is the highest epoch whose writes are known to have stopped.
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

// The Lead method applies a Raft leader's write to r, the state of the archive voter. It returns the new state
// without modifying r. It rejects a leader whose term is outdated.
//
// The write replaces the voter's Raft log. A nonzero claim argument also renews the primary's lease. A non-nil
// held argument replaces r.Held, where the voter keeps unarchived commits for the next primary.
func (r *Record) Lead(log Raft, claim Claim, held Held) (*Record, Verdict) {
	if r.Raft.Term > log.Term {
		return nil, Higher
	}
	next := *r
	next.Raft = log
	next.Raft.VoteTerm, next.Raft.Vote = r.Raft.VoteTerm, r.Raft.Vote
	if claim != (Claim{}) {
		// The other host times a claim from when it first saw it. A claim must therefore differ from every earlier
		// one, including those that a release has erased.
		claim.Count = max(r.Number, r.Lease.Count) + 1
		next.Lease = claim
	}
	if held != nil {
		next.Held = held
	}
	return &next, Write
}

// The Ask method decides whether the archive voter, with state r, lets a newly elected Raft leader become
// primary in the given epoch. The voter refuses if the leader's Raft term is outdated, or if another host's
// lease may still be running.
//
// Otherwise the voter adopts that term, so that it rejects writes from earlier leaders. It also erases any
// lease from an earlier epoch.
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

// The Release method returns a copy of r without the given node's lease, if that lease is from the given epoch
// or earlier. Otherwise nothing changes. Any commits that the node has saved in r remain, because the next
// primary may need them.
func (r *Record) Release(node string, epoch uint64) (*Record, Verdict) {
	if r.Lease.Node != node || r.Lease.Epoch > epoch {
		return nil, Agreed
	}
	next := *r
	next.Lease = Claim{}
	return &next, Write
}

// The Lift method makes the archive voter a Raft leader, so that it can send its log to a host that lags
// behind. Raft accepts entries only from a leader. The result is the voter's state after it has started a new
// term and voted for itself.
//
// The term, lastIndex and lastTerm arguments describe the lagging host. Nothing changes if that host is up to
// date, or if another host may still hold the lease.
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
