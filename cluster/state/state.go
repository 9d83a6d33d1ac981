package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Snapshot format versions. Version is used unless the state contains data that an older binary must not
// drop: tasks (they would run again), sink cursors (sinks would miss changes), or a timing level. Decode
// rejects snapshots newer than versionTiming.
const (
	Version       = 1
	versionTasks  = 2
	versionSent   = 3
	versionTiming = 4
)

// State is everything that Raft replicates. A published State is immutable: it may be read without a lock
// and must not be modified.
type State struct {
	Version   int             `json:"version"`
	ClusterID string          `json:"clusterID"`
	Nodes     map[string]Node `json:"nodes,omitempty"` // by ID
	Databases []string        `json:"databases,omitempty"`
	// Unregistered is the sorted list of removed databases. Nodes do not touch the files of these databases
	// until they are registered again.
	Unregistered []string `json:"unregistered,omitempty"`
	// Files maps each database to the file name that its replicas have on every node. Older binaries drop this
	// field, and it stays empty until a node reports the names again.
	Files map[string]string `json:"files,omitempty"`

	Epoch uint64 `json:"epoch"` // the epoch counter: the highest epoch that was assigned to a candidate or skipped
	// ID of the node that was last assigned an epoch, until it is promoted or removed
	Candidate string  `json:"candidate,omitempty"`
	Primary   Primary `json:"primary"` // the most recently promoted node
	History   []Term  `json:"history,omitempty"`

	// Failovers lists the most recent changes of primary, oldest first. States written by older versions have
	// none.
	Failovers []Failover `json:"failovers,omitempty"`

	// Recovered is the epoch set by the last recovery from quorum loss, or zero. Dropped holds the members that
	// recoveries have removed, by ID, until they rejoin.
	Recovered uint64          `json:"recovered,omitempty"`
	Dropped   map[string]Node `json:"dropped,omitempty"`
	// RecoveredAt is the time of the last recovery. States written by older versions lack it.
	RecoveredAt time.Time `json:"recoveredAt,omitzero"`

	// Paused is non-nil while automatic failover is paused.
	Paused *Pause `json:"paused,omitempty"`

	// Tokens is the token rotation state. It is nil if no rotation was ever started.
	Tokens *Tokens `json:"tokens,omitempty"`

	// ArchiveVote configures the archive's vote. It is nil if that was never set.
	ArchiveVote *ArchiveVote `json:"archiveVote,omitempty"`

	// Archive holds the approximate archiving progress of each database, in a format that is opaque to this
	// package.
	Archive map[string]json.RawMessage `json:"archive,omitempty"`

	// Tasks holds the latest attempt of each run-once command, in order of start.
	Tasks []Task `json:"tasks,omitempty"`

	// Sent maps each [SentKey] to the ID of the last row change that the sink accepted.
	Sent map[string]string `json:"sent,omitempty"`
	// Sinks is the sorted list of sink names that a primary has reported in a [Sent] command. A name stays here
	// even after its cursors are deleted with their databases. Older binaries drop this field until the next
	// such command.
	Sinks []string `json:"sinks,omitempty"`

	// TimingChanges are the newest changes of the timing level, oldest first. The last one is in force.
	TimingChanges []TimingChange `json:"timingChanges,omitempty"`
}

// Node is a member, dead or alive.
type Node struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Address  string `json:"address"`
	HTTP     string `json:"http,omitempty"`
	Nonvoter bool   `json:"nonvoter,omitempty"` // the node asks to remain a read replica without a vote
	Priority int    `json:"priority,omitempty"` // decides among equally up-to-date candidates; higher wins
	// NoPromote marks a node that declines to become primary. Older binaries drop this field until the node
	// announces itself again.
	NoPromote bool `json:"noPromote,omitempty"`
	// Witness marks a node that votes but stores no databases and is never primary. Older binaries drop this
	// field until the node announces itself again. That is safe: an older primary also waits for a quorum of
	// replicas, and a witness never acknowledges data.
	Witness bool      `json:"witness,omitempty"`
	Joined  time.Time `json:"joined"`
}

// Primary identifies the most recently promoted node. The zero value means that there has been no primary.
type Primary struct {
	Node  string    `json:"node,omitempty"` // node ID
	Epoch uint64    `json:"epoch,omitempty"`
	Since time.Time `json:"since"`
}

// New returns the state before the first command.
func New() *State { return &State{Version: Version} }

// Line returns the timeline defined by the history.
func (s *State) Line() Line { return Line{Terms: s.History} }

// Named looks up a node by name.
func (s *State) Named(name string) (Node, bool) {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return Node{}, false
}

// Find looks up a node by ID or, failing that, by name.
func (s *State) Find(idOrName string) (Node, bool) {
	if n, ok := s.Nodes[idOrName]; ok {
		return n, true
	}
	return s.Named(idOrName)
}

// Members returns the nodes sorted by name.
func (s *State) Members() []Node {
	return slices.SortedFunc(maps.Values(s.Nodes), func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
}

// IsUnregistered reports whether a database was removed and has not been registered again.
func (s *State) IsUnregistered(db string) bool {
	_, found := slices.BinarySearch(s.Unregistered, db)
	return found
}

// Encode returns the state as a Raft snapshot, using the lowest format version that can represent it.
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
	if err := json.Unmarshal(b, &version); err != nil { // check the version first: newer formats may differ
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}
	switch v := version.Version; {
	case v > versionTiming:
		return nil, fmt.Errorf("decode cluster state: %w: version %d, supported up to %d", ErrVersion, v,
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

// clone returns a copy for Apply to modify. The maps and slices cloned below may be changed in place. Their
// elements and all other referenced data are shared with s and must be replaced instead.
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
