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
	maxQuarantined = 64 // reports of quarantined commits recorded per failover
)

// Cause is the reason for a change of primary.
type Cause string

// The causes of a change of primary.
const (
	CauseStart   Cause = "start"   // there was no previous primary
	CauseRestart Cause = "restart" // the same node is primary again
	// CauseSwitchover means that the old primary handed over its role, for example on request or during a clean
	// shutdown.
	CauseSwitchover Cause = "switchover"
	// CauseArchive is a switchover that the old primary started because it could not write to the archive.
	CauseArchive Cause = "archive"
	// CauseGuard means that the old primary died, hung or could not renew its lease, and its guard process made the
	// databases read-only.
	CauseGuard Cause = "guard"
	// CauseFenced means that the old primary stepped down and made its databases read-only, for example after
	// losing the lease.
	CauseFenced Cause = "fenced"
	// CauseLost means that the new primary received no notice that the old one had stopped writing. Usually the
	// old primary stopped responding.
	CauseLost Cause = "lost"
)

// Failover records the steps of one change of primary. The times of the steps are from the new primary's clock.
// A zero time means that the step is unknown or has not happened yet.
type Failover struct {
	Epoch   uint64 `json:"epoch"`
	Node    string `json:"node"` // ID of the new primary
	Name    string `json:"name"` // the new primary's name at the time
	Was     string `json:"was,omitempty"`
	WasName string `json:"wasName,omitempty"`
	Cause   Cause  `json:"cause,omitempty"`

	Contact time.Time `json:"contact,omitzero"` // last contact with the old primary
	Stopped time.Time `json:"stopped,omitzero"` // start of the write outage, as far as known
	// Fenced is when the new primary learned that the old one had stopped writing.
	Fenced time.Time `json:"fenced,omitzero"`
	// Elected is when the new primary won the Raft election.
	Elected time.Time `json:"elected,omitzero"`
	// Candidacy is when Raft committed the command that allocated the new primary's epoch.
	Candidacy time.Time `json:"candidacy,omitzero"`
	// Answered is when the new primary finished collecting the voters' database positions.
	Answered time.Time `json:"answered,omitzero"`
	// The Advanced field is the time at which the new primary finished catching up with the other voters'
	// commits.
	Advanced time.Time `json:"advanced,omitzero"`
	Promoted time.Time `json:"promoted,omitzero"`
	// Opened is when the new primary's databases became writable.
	Opened time.Time `json:"opened,omitzero"`
	Wrote  time.Time `json:"wrote,omitzero"` // first commit on the new primary
	// OutageMS is the duration of the write outage, from Stopped to Opened, in milliseconds on a monotonic
	// clock. It is zero if unknown.
	OutageMS float64 `json:"outageMS,omitempty"`
	// Application is "awaited" until the application that the new primary runs is ready for writes, and then
	// "started" or "kept". It is empty if the node cannot observe an application. Served is when it became ready.
	Application string    `json:"application,omitempty"`
	Served      time.Time `json:"served,omitzero"`
	// ApplicationOutageMS runs until Served, from Stopped or from when the old primary's proxies began to hold writes.
	ApplicationOutageMS float64 `json:"applicationOutageMS,omitempty"`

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

// Quarantined describes commits that a failover discarded, and that one node has saved in its quarantine
// directory.
type Quarantined struct {
	ID string `json:"id"` // ID of the entry in the node's quarantine directory
	// Node is the ID of the node whose quarantine directory holds this entry.
	Node     string `json:"node"`
	Name     string `json:"name"`
	Database string `json:"database"`
	// Epoch is the last epoch that the node's transaction log had for this database when the node moved the
	// discarded commits to its quarantine directory.
	Epoch   uint64    `json:"epoch"`
	Commits uint64    `json:"commits"`
	Exact   bool      `json:"exact"` // if false, Commits is a lower bound
	Found   time.Time `json:"found"`
}

// The Opened command adds timestamps to a failover record: when the new primary became writable, and when it
// first committed. An unset timestamp leaves the recorded one unchanged.
type Opened struct {
	Epoch    uint64    `json:"epoch"`
	Opened   time.Time `json:"opened,omitzero"`
	Wrote    time.Time `json:"wrote,omitzero"`
	OutageMS float64   `json:"outageMS,omitempty"`
	// These fields are as in [Failover].
	ApplicationOutageMS float64   `json:"applicationOutageMS,omitempty"`
	Application         string    `json:"application,omitempty"`
	Served              time.Time `json:"served,omitzero"`
}

// NewCandidate summarizes the database positions that one voter reported in an election, for inclusion in a
// [Failover] report. The summary is limited to maxPositions databases. It gives priority to the databases on
// which the voters disagreed, which the caller marks in the last argument.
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

// recordOpened adds timestamps to the record of a failover: the time the new primary became writable, and the
// time of its first commit. It does nothing if that failover has no record.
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
	if c.Application != "" {
		f.Application, f.Served, f.ApplicationOutageMS = c.Application, c.Served, c.ApplicationOutageMS
	}
	s.Failovers = slices.Clone(s.Failovers)
	s.Failovers[i] = f
	return nil
}

// recordQuarantined adds a node's report of quarantined commits to the record of the failover that discarded
// them. It uses the earliest recorded failover with a higher epoch than the commits. The report is dropped if
// there is no such failover, if it is a duplicate, or if the failover already has maxQuarantined reports.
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
