package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Version is the version of the state as it is kept in Raft's snapshots, unless there is in it
// what an older program would leave out: tasks, which would run again, places of receivers, which
// would miss changes, or a timing level. A state of a higher version than versionTiming is refused.
const (
	Version       = 1
	versionTasks  = 2
	versionSent   = 3
	versionTiming = 4
)

// State is everything that Raft replicates. A State that was handed out is never
// changed: read it without a lock, never write to it.
type State struct {
	Version   int             `json:"version"`
	ClusterID string          `json:"clusterID"`
	Nodes     map[string]Node `json:"nodes,omitempty"` // by ID
	Databases []string        `json:"databases,omitempty"`
	// Unregistered are databases that were taken out, sorted: nodes that have them
	// leave them alone until they are registered again.
	Unregistered []string `json:"unregistered,omitempty"`
	// Files are the names of databases' files, by database: copies are called so on every node.
	// States of earlier versions have none, and programs of those lose them until a node tells again.
	Files map[string]string `json:"files,omitempty"`

	Epoch     uint64  `json:"epoch"`               // the counter: of the newest candidacy, or a floor
	Candidate string  `json:"candidate,omitempty"` // ID of the newest candidacy's node; empty once promoted or void
	Primary   Primary `json:"primary"`             // the newest that was promoted
	History   []Term  `json:"history,omitempty"`

	// Failovers are the newest changes of primary, oldest first. States of earlier
	// versions of the program have none.
	Failovers []Failover `json:"failovers,omitempty"`

	// Recovered is the counter as the last recovery of a lost majority has set it,
	// zero if there was none; Dropped are the members that it went on without, by
	// ID, until they join anew.
	Recovered uint64          `json:"recovered,omitempty"`
	Dropped   map[string]Node `json:"dropped,omitempty"`
	// RecoveredAt is when that was. States of earlier versions don't have it.
	RecoveredAt time.Time `json:"recoveredAt,omitzero"`

	// Paused says that no failover happens by itself; nil: it does.
	Paused *Pause `json:"paused,omitempty"`

	// Tokens is about the cluster's token; nil: it was never changed while the cluster
	// ran.
	Tokens *Tokens `json:"tokens,omitempty"`

	// ArchiveVote is about the vote of the archive; nil: nobody has asked for it.
	ArchiveVote *ArchiveVote `json:"archiveVote,omitempty"`

	// Archive is the coarse progress of archiving each database. Its form is
	// the archive's business.
	Archive map[string]json.RawMessage `json:"archive,omitempty"`

	// Tasks are commands that have run, or run, once in the cluster: the newest attempt at
	// each, in the order in which they began.
	Tasks []Task `json:"tasks,omitempty"`

	// Sent is how far changed rows were sent: the ID of the last change that was taken, by [SentKey].
	Sent map[string]string `json:"sent,omitempty"`

	// TimingChanges are the newest changes of the timing level, oldest first. The last one is in force.
	TimingChanges []TimingChange `json:"timingChanges,omitempty"`
}

// Node is a member, dead or alive.
type Node struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Address  string `json:"address"`
	HTTP     string `json:"http,omitempty"`
	Nonvoter bool   `json:"nonvoter,omitempty"` // it wishes to stay a read replica
	Priority int    `json:"priority,omitempty"` // breaks ties in a promotion: the higher one first
	// NoPromote says that it abstains from being primary. A state that an older program
	// has kept lacks it until the node announces itself.
	NoPromote bool `json:"noPromote,omitempty"`
	// Witness says that it votes, keeps no databases and is never primary. Programs that
	// don't know it lose it, until the node announces itself. A primary of theirs waits
	// for a majority of copies as well, and a witness never says that it has one.
	Witness bool      `json:"witness,omitempty"`
	Joined  time.Time `json:"joined"`
}

// Primary says who was promoted last. The zero value means that nobody was yet.
type Primary struct {
	Node  string    `json:"node,omitempty"` // the ID
	Epoch uint64    `json:"epoch,omitempty"`
	Since time.Time `json:"since"`
}

// New returns the state before the first command.
func New() *State { return &State{Version: Version} }

// Line returns the history as the logs see it.
func (s *State) Line() Line { return Line{Terms: s.History} }

// Named returns the node of a name, and whether there is one.
func (s *State) Named(name string) (Node, bool) {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return Node{}, false
}

// Find returns the node of an ID or, failing that, of a name.
func (s *State) Find(idOrName string) (Node, bool) {
	if n, ok := s.Nodes[idOrName]; ok {
		return n, true
	}
	return s.Named(idOrName)
}

// Members returns the nodes in the order of their names.
func (s *State) Members() []Node {
	return slices.SortedFunc(maps.Values(s.Nodes), func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
}

// IsUnregistered tells whether a database was taken out and not registered again.
func (s *State) IsUnregistered(db string) bool {
	_, found := slices.BinarySearch(s.Unregistered, db)
	return found
}

// Encode returns the state as a Raft snapshot keeps it.
func (s *State) Encode() ([]byte, error) {
	kept := *s
	if kept.Version = Version; len(s.Tasks) > 0 {
		kept.Version = versionTasks
	}
	if len(s.Sent) > 0 {
		kept.Version = versionSent
	}
	if len(s.TimingChanges) > 0 {
		kept.Version = versionTiming
	}
	b, err := json.Marshal(&kept)
	if err != nil {
		return nil, fmt.Errorf("encode cluster state: %w", err)
	}
	return b, nil
}

// Decode is the inverse of [State.Encode].
func Decode(b []byte) (*State, error) {
	var version struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(b, &version); err != nil { // before what a later version may have changed
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}
	switch v := version.Version; {
	case v > versionTiming:
		return nil, fmt.Errorf("decode cluster state: %w: it is of version %d, this program knows %d", ErrVersion, v,
			versionTiming)
	case v < 1:
		return nil, fmt.Errorf("decode cluster state: %w: version %d", ErrInvalid, v)
	}
	s := new(State)
	if err := json.Unmarshal(b, s); err != nil {
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}
	s.Version = Version
	return s, nil
}

// clone returns a copy whose own maps and slices may be changed. The values in
// them may not: they are replaced.
func (s *State) clone() *State {
	c := *s
	c.Nodes = maps.Clone(s.Nodes)
	c.Dropped = maps.Clone(s.Dropped)
	c.Databases = slices.Clone(s.Databases)
	c.Unregistered = slices.Clone(s.Unregistered)
	c.Files = maps.Clone(s.Files)
	c.History = slices.Clone(s.History)
	c.Archive = maps.Clone(s.Archive)
	return &c
}
