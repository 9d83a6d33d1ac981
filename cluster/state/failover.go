package state

import (
	"maps"
	"slices"
	"time"
)

// Limits on failover records, which keep the state small.
const (
	MaxFailovers   = 64 // failover records retained; older ones are dropped
	maxCandidates  = 16 // voters recorded per failover
	maxPositions   = 16 // database positions recorded per voter
	maxQuarantined = 64 // quarantine entries per failover
)

// Cause is the reason for a change of primary.
type Cause string

// The causes.
const (
	CauseStart      Cause = "start"      // there was no previous primary
	CauseRestart    Cause = "restart"    // the same node is primary again
	CauseSwitchover Cause = "switchover" // requested switchover, or clean shutdown of the primary
	CauseGuard      Cause = "guard"      // lsnode died or hung on the old primary, and its guard fenced the databases
	// the old primary ended its term and closed its databases, as after losing the lease
	CauseFenced Cause = "fenced"
	CauseLost   Cause = "lost" // no notice arrived that the old primary's term had ended, usually because it stopped responding
)

// Failover records the steps of one change of primary. Times are from the new primary's clock. A zero time
// means that the step is unknown or has not happened yet.
type Failover struct {
	Epoch   uint64 `json:"epoch"`
	Node    string `json:"node"` // ID of the new primary
	Name    string `json:"name"` // its name at the time
	Was     string `json:"was,omitempty"`
	WasName string `json:"wasName,omitempty"`
	Cause   Cause  `json:"cause,omitempty"`

	Contact   time.Time `json:"contact,omitzero"`   // last contact with the old primary
	Stopped   time.Time `json:"stopped,omitzero"`   // start of the write outage, as far as known
	Fenced    time.Time `json:"fenced,omitzero"`    // the new primary learned that the old one had stopped writing
	Elected   time.Time `json:"elected,omitzero"`   // the new primary won the Raft election
	Candidacy time.Time `json:"candidacy,omitzero"` // Raft committed the new primary's request for an epoch
	Answered  time.Time `json:"answered,omitzero"`  // the new primary finished collecting the voters' database positions
	Advanced  time.Time `json:"advanced,omitzero"`  // the new primary caught up with the reported positions
	Promoted  time.Time `json:"promoted,omitzero"`
	Opened    time.Time `json:"opened,omitzero"` // the new primary's databases became writable
	Wrote     time.Time `json:"wrote,omitzero"`  // first commit on the new primary
	// OutageMS is the duration of the write outage, from Stopped to Opened, in milliseconds on a monotonic
	// clock. It is zero if unknown.
	OutageMS float64 `json:"outageMS,omitempty"`

	Candidates  []Candidate   `json:"candidates,omitempty"`
	Quarantined []Quarantined `json:"quarantined,omitempty"`
}

// Candidate records the database positions that one voter reported during an election. Despite the name,
// that voter need not have campaigned.
type Candidate struct {
	Node      string              `json:"node"` // the voter's node ID
	Name      string              `json:"name"`
	Positions map[string]Position `json:"positions,omitempty"` // by database; at most maxPositions entries
	More      int                 `json:"more,omitempty"`      // number of databases omitted from Positions
}

// Quarantined describes commits on a node that were lost from the cluster's timeline in a failover.
type Quarantined struct {
	ID       string    `json:"id"`   // ID of the quarantine entry on that node
	Node     string    `json:"node"` // ID of the node that holds the commits
	Name     string    `json:"name"`
	Database string    `json:"database"`
	Epoch    uint64    `json:"epoch"` // epoch of the commits
	Commits  uint64    `json:"commits"`
	Exact    bool      `json:"exact"` // if false, Commits is a lower bound
	Found    time.Time `json:"found"`
}

// Opened is the command that adds two times to a failover record: when the new primary became writable, and
// when it first committed. Zero times leave the recorded values unchanged.
type Opened struct {
	Epoch    uint64    `json:"epoch"`
	Opened   time.Time `json:"opened,omitzero"`
	Wrote    time.Time `json:"wrote,omitzero"`
	OutageMS float64   `json:"outageMS,omitempty"`
}

// NewCandidate returns a Candidate with at most maxPositions positions. It prefers the databases in the
// differs set, for which the voters reported different positions.
func NewCandidate(node, name string, positions map[string]Position, differs map[string]bool) Candidate {
	c := Candidate{Node: node, Name: name, Positions: map[string]Position{}}
	names := slices.SortedFunc(maps.Keys(positions), func(a, b string) int {
		switch {
		case differs[a] != differs[b] && differs[a], differs[a] == differs[b] && a < b:
			return -1
		case a == b:
			return 0
		}
		return 1
	})
	for i, db := range names {
		if i >= maxPositions {
			c.More = len(names) - i
			break
		}
		c.Positions[db] = positions[db]
	}
	return c
}

// recordFailover appends the failover record of a promotion.
func (s *State) recordFailover(c Promote, was Primary) {
	f := Failover{}
	if c.Record != nil {
		f = *c.Record
	}
	f.Epoch, f.Node, f.Promoted = c.Epoch, c.Node, c.At
	f.Name, f.Was, f.WasName = s.Nodes[c.Node].Name, was.Node, s.Nodes[was.Node].Name
	f.Candidates = f.Candidates[:min(len(f.Candidates), maxCandidates)]
	f.Quarantined = nil
	all := append(slices.Clone(s.Failovers), f)
	s.Failovers = all[max(0, len(all)-MaxFailovers):]
}

// recordOpened updates a failover record, if it is still retained.
func (s *State) recordOpened(c Opened) error {
	i := slices.IndexFunc(s.Failovers, func(f Failover) bool { return f.Epoch == c.Epoch })
	if i < 0 {
		return nil
	}
	f := s.Failovers[i]
	if !c.Opened.IsZero() {
		f.Opened, f.OutageMS = c.Opened, c.OutageMS
	}
	if !c.Wrote.IsZero() {
		f.Wrote = c.Wrote
	}
	s.Failovers = slices.Clone(s.Failovers)
	s.Failovers[i] = f
	return nil
}

// recordQuarantined adds q to the first failover after q's epoch. It ignores q if there is no such
// failover, q is a duplicate, or the record already has maxQuarantined entries.
func (s *State) recordQuarantined(q Quarantined) error {
	i := slices.IndexFunc(s.Failovers, func(f Failover) bool { return f.Epoch > q.Epoch })
	if i < 0 {
		return nil
	}
	f := s.Failovers[i]
	same := func(o Quarantined) bool { return o.ID == q.ID && o.Node == q.Node }
	if slices.ContainsFunc(f.Quarantined, same) || len(f.Quarantined) >= maxQuarantined {
		return nil
	}
	if n, ok := s.Nodes[q.Node]; ok {
		q.Name = n.Name
	}
	f.Quarantined = append(slices.Clone(f.Quarantined), q)
	s.Failovers = slices.Clone(s.Failovers)
	s.Failovers[i] = f
	return nil
}

// Wall normalizes a time for storage: UTC with microsecond precision.
func Wall(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.UTC().Truncate(time.Microsecond)
}
