package archivevoter

import "time"

// Verdict is the voter's decision on a request.
type Verdict int

// The verdicts.
const (
	Write    Verdict = iota // granted once the new record is written
	Agreed                  // granted; no write is needed
	Higher                  // denied: the voter knows a higher term
	Voted                   // denied: the voter has voted for another node in this term
	Newer                   // denied: the voter's log is more up to date than the candidate's
	Claimed                 // denied: the other host's lease claim is valid
	Electing                // denied: the other host was just elected and needs time to acquire the lease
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

// Stands reports whether the lease claim c still prevents the host with the ID self from using the archive's
// vote. The seen argument is how long that host has observed the claim unchanged; the claim expires when seen
// reaches t.Lease. The fenced argument is the highest epoch whose primary is known to have stopped writing.
// Claims up to that epoch, and the host's own claims, never block it.
func (c Claim) Stands(self string, fenced uint64, seen time.Duration, t Timing) bool {
	return c.Node != "" && c.Node != self && c.Epoch > fenced && seen < t.Lease
}

// covers reports whether a log ending at index and term is at least as up to date as the record's log.
func (r *Record) covers(index, term uint64) bool {
	ownIndex, ownTerm := r.Raft.Last()
	return term > ownTerm || term == ownTerm && index >= ownIndex
}

// Vote decides on a vote request. claimActive indicates that the other host's lease claim is valid.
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

// Lead returns a copy of the record with a Raft leader's log. A non-zero claim renews the lease, and a
// non-nil held replaces the stored unarchived commits. Lead rejects a leader whose term is below the
// record's.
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

// Ask decides whether a candidate for primary may learn the voter's database positions. The candidate is
// the Raft leader in the given term. Ask records that term, so that earlier leaders can no longer write the
// record. It also clears any lease claim from an epoch below the candidate's, even one made by the same
// host. It denies the request if the record has a higher term or the other host's lease claim is valid
// (claimActive).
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

// Release clears the given node's lease claim if it belongs to epoch or an earlier one. The unarchived
// commits stay in the record: as on any voter, only newer data may replace them.
func (r *Record) Release(node string, epoch uint64) (*Record, Verdict) {
	if r.Lease.Node != node || r.Lease.Epoch > epoch {
		return nil, Agreed
	}
	next := *r
	next.Lease = Claim{}
	return &next, Write
}

// Lift makes the archive voter vote for itself in a term above all known terms, so that it can act as
// leader and send its log to a host that lacks entries. That host's log ends at lastIndex and lastTerm.
// Nothing is written if that log is up to date or the other host's lease claim is valid (claimActive).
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
