package api

import "cmp"

// Role says what a node is in its cluster.
type Role string

// The roles. RolePrimary means that applications may write on the node at this
// instant: it holds the lease and its databases are open for writing.
const (
	RolePrimary   Role = "primary"
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate" // has been elected and is not open for writing yet
	RoleFenced    Role = "fenced"    // knows no primary; its databases are read-only
	RoleWitness   Role = "witness"   // votes and keeps no databases
)

// State says what a node does with one database.
type State string

// The states of a database on a node.
const (
	StatePrimary    State = "primary"     // captured here, open for writing
	StateStreaming  State = "streaming"   // applies what the primary ships
	StateCatchingUp State = "catching-up" // pulls what it lacks from a log
	StateSeeding    State = "seeding"     // receives its first copy
	StateRepairing  State = "repairing"   // receives the pages that differ
	StateFenced     State = "fenced"      // read-only, and no primary is known
	StateRefused    State = "refused"     // not replicated; Error says why
	StateUnmade     State = "unmade"      // no application has made it yet
)

// Replicated tells whether the database is replicated, or can be without anybody's help.
func (s State) Replicated() bool { return s != StateRefused && s != StateUnmade }

// Served tells whether applications can rely on the database here: written on
// the primary, or kept up to date on a follower.
func (s State) Served() bool { return s == StatePrimary || s == StateStreaming }

// Status is what one node knows at one instant: the answer of GET /v1/status
// and of "lsnode status --json". The field names are a contract.
type Status struct {
	Cluster   string     `json:"cluster"` // the cluster's ID
	Node      string     `json:"node"`    // this node's name
	ID        string     `json:"id"`      // this node's ID, made with its data dir
	Role      Role       `json:"role"`
	Epoch     uint64     `json:"epoch"`   // the highest one this node knows of
	Primary   string     `json:"primary"` // name of the primary; empty: none known
	Nodes     []Node     `json:"nodes"`
	Voters    Voters     `json:"voters"`
	Databases []Database `json:"databases"`
	Archive   Archive    `json:"archive"`
	Guard     Guard      `json:"guard"`
	Disks     []Disk     `json:"disks"` // that the node writes to, each once
	// Timing is the timing level and the reason for it; left out by older versions.
	Timing *Timing `json:"timing,omitempty"`
	// NATS is the external NATS server; left out where the embedded one ships.
	NATS *NATS `json:"nats,omitempty"`
	// Paused says that no failover happens by itself; left out when they do.
	Paused *Pause `json:"paused,omitempty"`
	// Awaits names the node that was primary last, if the answering one could be primary and waits
	// for it: it alone may have its newest commits. Left out otherwise.
	Awaits string `json:"awaits,omitempty"`
	// Token is about the cluster's token; nothing of the token itself can be learned
	// from it.
	Token Token `json:"token"`
	// Newer names the nodes that are alive and run a newer version than the answering
	// one; left out if none does.
	Newer []string `json:"newer,omitempty"`
	// Clock says that this host's clock and others disagree; left out when they don't.
	Clock string `json:"clock,omitempty"`
}

// Node is one member of the cluster as the answering node sees it.
type Node struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"` // node-to-node, HOST:PORT
	HTTP    string `json:"http"`    // where its endpoints are, HOST:PORT
	Role    Role   `json:"role"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`
	Version string `json:"version"` // of its lsnode, as it has last said; empty: not known
}

// Database is one database on the answering node.
type Database struct {
	Name     string `json:"name"`
	Path     string `json:"path"`
	Epoch    uint64 `json:"epoch"`    // of its position
	TXID     string `json:"txid"`     // of its position, 16 hex digits
	Checksum string `json:"checksum"` // of the whole database at TXID, 16 hex digits
	Bookmark string `json:"bookmark"` // its position as opaque text
	State    State  `json:"state"`
	Error    string `json:"error"` // why it is not served; empty: no error
	// LagMS is the time in milliseconds since this node last knew itself to be
	// at the primary's position. It needs no clock in common. 0 on the primary.
	LagMS float64 `json:"lag_ms"`
	// LagUnknown means that this node has not been at the primary's position since it started. LagMS is 0 then.
	LagUnknown bool `json:"lag_unknown,omitempty"`
	// LagTXIDs is how many commits of the primary are known here and not applied.
	LagTXIDs   uint64 `json:"lag_txids"`
	SyncedTXID string `json:"synced_txid"` // durable on a majority; empty: not known here
	WALBytes   int64  `json:"wal_bytes"`
	SizeBytes  int64  `json:"size_bytes"` // of the database as of the log's end
	// Quarantined is how many commits of this database are kept in quarantine
	// on this node.
	Quarantined int `json:"quarantined"`
	// DamagedPages is how many pages here were found to be otherwise than they
	// were written, and are not repaired yet.
	DamagedPages int `json:"damaged_pages,omitempty"`
	// Progress is how far a seed or a repair is, once that is known; left out
	// otherwise.
	Progress *Progress `json:"progress,omitempty"`
	// Changes is the list of changed rows that this node keeps; left out if it keeps none.
	Changes *ChangesList `json:"changes,omitempty"`
}

// Progress is how far a copy is on its way to being whole.
type Progress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"` // more than 0
	// Unit is what is counted: "pages" of the database that were compared and
	// received from another node, or "bytes" of the archive that were read.
	Unit string `json:"unit"`
}

// Percent returns how much is done, 0 to 100, rounded down.
func (p Progress) Percent() int {
	if p.Total <= 0 {
		return 0
	}
	return int(100 * float64(min(max(p.Done, 0), p.Total)) / float64(p.Total))
}

// GuardState says whether a node is guarded.
type GuardState string

// The states of a guard.
const (
	GuardAlive  GuardState = "alive"
	GuardAbsent GuardState = "absent" // it could not be started, or has died and is started again
	GuardOff    GuardState = "off"    // none is configured
)

// Guard is the process that closes the answering node's databases to writers if
// the node can't.
type Guard struct {
	State    GuardState `json:"state"`
	PID      int        `json:"pid"`      // 0: there is none
	Restarts int        `json:"restarts"` // times that it has died and was started again
	Error    string     `json:"error"`    // why it is absent
	// Late is how often a guard of this node has closed databases so late that
	// another node may have opened its copies before, in all lives of the data dir;
	// LateMS by how much at worst, in milliseconds, and LateAt when last, RFC 3339.
	Late   int     `json:"late,omitempty"`
	LateMS float64 `json:"late_ms,omitempty"`
	LateAt string  `json:"late_at,omitempty"`
}

// Disk is a file system that holds the answering node's data dir or databases.
type Disk struct {
	Path      string `json:"path"` // a directory on it
	SizeBytes int64  `json:"size_bytes"`
	FreeBytes int64  `json:"free_bytes"` // for the node's user
	// Error says why nothing can be written to it: it is read-only, fails or doesn't answer. Left out
	// where it can, also if it is full.
	Error string `json:"error,omitempty"`
}

// NATS is a server that is not lsnode's and carries what the primary ships.
type NATS struct {
	URL string `json:"url"` // without a password
	// Error says what of it does not work for the answering node, why, and what to do;
	// empty: all works. Followers pull commits meanwhile.
	Error string `json:"error"`
}

const (
	fewBytes = 1 << 20 // less than this: nothing of size can be written
	lowShare = 20      // less than this part of the whole
	lowBytes = 1 << 30 // and less than this
)

// Full tells whether hardly anything can be written any more.
func (d Disk) Full() bool { return d.FreeBytes < fewBytes }

// Low tells whether somebody should make room.
func (d Disk) Low() bool {
	return d.Full() || d.FreeBytes < lowBytes && d.FreeBytes < d.SizeBytes/lowShare
}

// ArchiveState says how the archive does.
type ArchiveState string

// The states of an archive.
const (
	ArchiveOK      ArchiveState = "ok"
	ArchiveLagging ArchiveState = "lagging"
	ArchiveFailing ArchiveState = "failing"
	ArchiveOff     ArchiveState = "off" // none is configured
	// ArchiveUnknown means that the answering node has no evidence that archiving works, and none that it fails.
	ArchiveUnknown ArchiveState = "unknown"
)

// Archive is the state of the archive as the answering node knows it.
type Archive struct {
	URL       string            `json:"url"`
	State     ArchiveState      `json:"state"`
	Encrypted bool              `json:"encrypted,omitempty"`
	Databases []ArchiveDatabase `json:"databases"`
	// Reason says why State is unknown, or why the destination fails as a whole. With several destinations, each
	// of Places has its own.
	Reason string `json:"reason,omitempty"`
	// Places are the places of an archive that has several; left out of one that has not. URL is the
	// first one's then, State that of the place which does worst, and a database is archived as far as
	// the place has it that has most.
	Places []ArchivePlace `json:"places,omitempty"`
	// Vote is about the archive as the third voter of two hosts; left out where it is neither
	// wanted nor of use.
	Vote *ArchiveVote `json:"vote,omitempty"`
}

// VoteState says what the archive does as a voter.
type VoteState string

// The states of its vote.
const (
	VotePossible    VoteState = "possible"    // it could: nobody has asked for it
	VoteWaiting     VoteState = "waiting"     // it is to, and does not yet; Error says why
	VoteUnneeded    VoteState = "unneeded"    // it is to, and enough hosts vote
	VoteReady       VoteState = "ready"       // it votes, and is asked nothing while both hosts are there
	VoteNeeded      VoteState = "needed"      // the lease and syncs rest on it and one host
	VoteUnreachable VoteState = "unreachable" // it votes, and can't be reached
)

// ArchiveVote is the archive as a voter.
type ArchiveVote struct {
	State VoteState `json:"state"`
	// MayFail is how many hosts may fail now without an end of writes.
	MayFail int    `json:"may_fail"`
	Error   string `json:"error,omitempty"`
}

// ArchivePlace is one of several places of an archive, with its own state.
type ArchivePlace struct {
	URL       string            `json:"url"`
	State     ArchiveState      `json:"state"`
	Databases []ArchiveDatabase `json:"databases"`
	Reason    string            `json:"reason,omitempty"` // see [Archive]
}

// ArchiveDatabase is how far one database has been archived.
type ArchiveDatabase struct {
	Name  string `json:"name"`
	TXID  string `json:"txid"`
	At    string `json:"at"` // of the newest commit there, RFC 3339
	Error string `json:"error"`
	// Backlog is how many commits are known and not archived, BacklogBytes how many
	// bytes they took in the log (on the primary only), and BacklogSeconds for how
	// long the oldest of them has been waiting (on the primary only).
	Backlog        uint64  `json:"backlog"`
	BacklogBytes   int64   `json:"backlog_bytes"`
	BacklogSeconds float64 `json:"backlog_seconds"`
	// ProvenTXID is up to where the archive could be restored when that was looked at last, by what
	// its store has, and ProvenAt when that was, RFC 3339. TestedTXID and TestedAt are the same of the
	// last real restore, which reads and compares everything. Empty: never, or not known here.
	ProvenTXID string `json:"proven_txid,omitempty"`
	ProvenAt   string `json:"proven_at,omitempty"`
	TestedTXID string `json:"tested_txid,omitempty"`
	TestedAt   string `json:"tested_at,omitempty"`
}

// normalised returns the status with empty lists in place of nil ones, so that
// none is written as null, and with an archive that is off if none was set.
func (s Status) normalised() Status {
	s.Disks, s.Nodes, s.Databases = orEmpty(s.Disks), orEmpty(s.Nodes), orEmpty(s.Databases)
	s.Archive.Databases = orEmpty(s.Archive.Databases)
	for i, p := range s.Archive.Places {
		if p.Databases == nil { // the backend may share its places
			s.Archive.Places[i].Databases = []ArchiveDatabase{}
		}
	}
	s.Archive.State = cmp.Or(s.Archive.State, ArchiveOff)
	s.Guard.State = cmp.Or(s.Guard.State, GuardOff)
	return s
}

// orEmpty returns a list that is not written as null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
