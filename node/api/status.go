package api

import "time"

// Role is a node's role in its cluster.
type Role string

// The roles of a node. RolePrimary means that applications may write on the node: it holds the lease and its
// databases are open for writing.
const (
	RolePrimary   Role = "primary"
	RoleFollower  Role = "follower"
	RoleCandidate Role = "candidate" // about to become primary, but not yet writable
	RoleFenced    Role = "fenced"    // read-only, and follows no primary
	RoleWitness   Role = "witness"   // votes but stores no databases
	// RoleUnknown is the role that a node reports for a member that is down or may be fenced, and for all other members while it knows
	// of no primary.
	RoleUnknown Role = "unknown"
)

// State is the replication state of one database on a node.
type State string

// The states of a database on a node.
const (
	StatePrimary    State = "primary"     // writable on this node, which captures its commits for replication
	StateStreaming  State = "streaming"   // applying the primary's live transactions
	StateCatchingUp State = "catching-up" // fetching the transactions that it has missed
	StateSeeding    State = "seeding"     // receiving its initial content
	StateRepairing  State = "repairing"   // receiving the pages in which the replica differs from the primary's database
	StateFenced     State = "fenced"      // read-only, and not receiving data, for example because no primary is known
	StateRefused    State = "refused"     // not replicated; Error says why
	StateUnmade     State = "unmade"      // no application has created it yet
)

// Replicated reports whether the database takes part in replication, even if it is temporarily not receiving
// data. It is false if lsnode refuses to replicate the database, or if no application has created it yet.
func (s State) Replicated() bool { return s != StateRefused && s != StateUnmade }

// Served reports whether applications can rely on the local database: it is writable on the primary, or
// kept up to date on a follower.
func (s State) Served() bool { return s == StatePrimary || s == StateStreaming }

// Status is one node's view of the cluster at one instant, as returned by GET /v1/status and "lsnode status
// --json". The JSON field names are a stable interface.
type Status struct {
	Cluster   string     `json:"cluster"` // the cluster's ID
	Node      string     `json:"node"`    // this node's name
	ID        string     `json:"id"`      // this node's ID, created with its data directory
	Role      Role       `json:"role"`
	Epoch     uint64     `json:"epoch"`   // the highest epoch known to this node
	Primary   string     `json:"primary"` // name of the primary; empty if none is known
	Nodes     []Node     `json:"nodes"`
	Voters    Voters     `json:"voters"`
	Databases []Database `json:"databases"`
	Archive   Archive    `json:"archive"`
	Guard     Guard      `json:"guard"`
	Disks     []Disk     `json:"disks"` // file systems that the node writes to, each listed once
	// Timing describes the cluster's timing level, which sets the lease duration and election timeouts.
	Timing *Timing `json:"timing,omitempty"`
	// NATS is the status of the external NATS server. It is omitted if the embedded server is used.
	NATS *NATS `json:"nats,omitempty"`
	// Application is the status of the application that this node runs. It is omitted without --exec.
	Application *Application `json:"application,omitempty"`
	// FailedWrites is the number of write requests that have failed on this primary before its first commit, while others
	// succeed. It is omitted if there are fewer than three.
	FailedWrites int `json:"failed_writes,omitempty"`
	// JobWorker is the status of this node's job worker. It is omitted without --exec-primary.
	JobWorker *Application `json:"job_worker,omitempty"`
	// Proxies has the recent requests of this node's proxies. It includes the other nodes' only in the results of
	// [Client.ClusterStatus] and [Client.Overview].
	Proxies []ProxyTraffic `json:"proxies,omitempty"`
	// HTTPS has the cluster's names and the validity of the certificates. It is omitted without --https and --https-cert.
	HTTPS *HTTPS `json:"https,omitempty"`
	// Commands lists the commands that "lsnode on-primary" is running on this node's host, oldest first.
	Commands []Command `json:"commands,omitempty"`
	// Paused is set while automatic failover is paused.
	Paused *Pause `json:"paused,omitempty"`
	// Awaits is the name of the previous primary if this node is waiting for it before becoming primary. The
	// previous primary may hold the only copy of the newest commits. The field is omitted otherwise.
	Awaits string `json:"awaits,omitempty"`
	// MissedRecovery means that "lsnode recover" rebuilt the cluster without this node, and that this node is
	// waiting to reach the recovered host. Voters.Note then tells the operator what to do.
	MissedRecovery bool `json:"missed_recovery,omitempty"`
	// Token is the status of the cluster token. It does not reveal the token.
	Token Token `json:"token"`
	// Newer names the live nodes that run a newer version than this node. It is omitted if there are none.
	Newer []string `json:"newer,omitempty"`
	// Clock describes a disagreement between this host's clock and other clocks. It is omitted if they agree.
	Clock string `json:"clock,omitempty"`
	// Settings compares the settings that must agree on all nodes. It is omitted without a recent report from the
	// primary.
	Settings *Settings `json:"settings,omitempty"`
	// Problems lists what needs an operator's attention. It includes the other nodes' own problems only in the results of
	// [Client.ClusterStatus] and [Client.Overview]. It is empty if there are none.
	Problems []Finding `json:"problems,omitzero"`
	// Notices lists what an operator should know, although it does not fail the health check. A notice's Remedy may be
	// empty. The list is empty if there are none.
	Notices []Finding `json:"notices,omitzero"`
	// LocalFiles lists the paths of the databases in a follower's watched directory that the cluster does not have, and
	// that are no problem, such as caches or copies.
	LocalFiles []string `json:"local_files,omitempty"`
	// OtherClusters lists the clusters with the same token that this node has met in the last few seconds. One of the
	// clusters is usually the result of a mistaken "lsnode run".
	OtherClusters []OtherCluster `json:"other_clusters,omitempty"`
}

// OtherCluster is a cluster that has this cluster's token, but another ID.
type OtherCluster struct {
	ID      string `json:"id"`
	Address string `json:"address"` // of one of its nodes: HOST:PORT, or HOST if the port is unknown
}

// Node is one cluster member as seen by the responding node.
type Node struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"` // address for node-to-node traffic, HOST:PORT
	HTTP    string `json:"http"`    // address of its HTTP API, HOST:PORT; prefixed with https:// if it uses TLS
	Role    Role   `json:"role"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`
	Version string `json:"version"` // the lsnode version that it last reported; empty if unknown
	// DiskFull means that the node is alive and reports a full disk.
	DiskFull bool `json:"disk_full,omitempty"`
	// NoPromote means that the node is never primary, because it runs with --no-promote or is a witness.
	NoPromote bool `json:"no_promote,omitempty"`
	// NoUDP means that the node responds over TCP but not to gossip, which uses UDP.
	NoUDP bool `json:"no_udp,omitempty"`
	// ReadReplica means that the node is configured never to vote. Ephemeral means that it is also removed
	// automatically when it stops.
	ReadReplica bool `json:"read_replica,omitempty"`
	Ephemeral   bool `json:"ephemeral,omitempty"`
	// Problem is the problem that a live node last reported. A voter reports only [ProblemNotReady], if it
	// keeps failing to replicate or has stalled.
	Problem Problem `json:"problem,omitempty"`
	// Application and JobWorker are the last reported states of the node's --exec and --exec-primary processes.
	// Each is omitted if the node is known to have no such process.
	Application ApplicationState `json:"application,omitempty"`
	JobWorker   ApplicationState `json:"job_worker,omitempty"`
	// ReleaseDir is the node's last known --exec-dir, with its links resolved. Older versions never report it.
	ReleaseDir string `json:"release_dir,omitempty"`
}

// Problem is the reason why a read replica does not serve current data.
type Problem string

// The problems that a read replica reports.
const (
	ProblemUnreachable Problem = "unreachable" // the primary cannot connect to it
	ProblemNotReady    Problem = "not-ready"   // its /readyz fails, for example while it copies a database
	ProblemLagging     Problem = "lagging"     // its lag exceeds ten seconds
)

// Database is the status of one database on the responding node.
type Database struct {
	Name     string `json:"name"`
	Path     string `json:"path"`
	Epoch    uint64 `json:"epoch"`    // epoch of the current position
	TXID     string `json:"txid"`     // TXID of the current position, 16 hex digits
	Checksum string `json:"checksum"` // database checksum at TXID, 16 hex digits
	Bookmark string `json:"bookmark"` // the current position, encoded as an opaque string for clients
	State    State  `json:"state"`
	// Error is the database's current error on this node, or empty. The database may still be served, for
	// example after a failed checkpoint; see State.
	Error string `json:"error"`
	// Warning reports that commits may have been lost on a node that is the cluster's only voter. The database
	// file was replaced, reverted to an older state, or lost its WAL. On any node, it also reports a file that
	// was renamed because it could not be quarantined. It remains for a day, or until "lsnode accept" or "lsnode rollback".
	Warning string `json:"warning,omitempty"`
	// ErrorCode and WarningCode identify some values of Error and Warning.
	ErrorCode   Code `json:"error_code,omitempty"`
	WarningCode Code `json:"warning_code,omitempty"`
	// LagMS is the replication lag: the milliseconds since this node last knew that it was at the primary's
	// position. It does not depend on synchronized clocks, and is 0 on the primary. It is also 0 on a follower
	// that lacks no commit that it knows of, if the primary has confirmed that within the last second.
	LagMS float64 `json:"lag_ms"`
	// Unconfirmed is the lag without that last exception. The /replica probe uses it, so that a limit below one
	// second also holds for a follower that has just lost contact. It is not sent to clients.
	Unconfirmed time.Duration `json:"-"`
	// LagUnknown means that the replication lag cannot be measured yet, and LagMS is then 0. Lag is measured
	// from the last time this node was caught up with the primary. A newly started node may not have caught up
	// yet.
	LagUnknown bool `json:"lag_unknown,omitempty"`
	// LagTXIDs is the number of the primary's commits that this node knows of but has not applied.
	LagTXIDs   uint64 `json:"lag_txids"`
	SyncedTXID string `json:"synced_txid"` // highest TXID durable on a quorum; empty if unknown to this node
	WALBytes   int64  `json:"wal_bytes"`
	SizeBytes  int64  `json:"size_bytes"` // database size as of the last logged transaction
	// Quarantined is the number of this database's commits that this node has saved in its quarantine directory
	// for manual recovery. Typically the cluster lost these commits in a failover.
	Quarantined int `json:"quarantined"`
	// DamagedPages is the number of local pages that were found corrupted and are not yet repaired.
	DamagedPages int `json:"damaged_pages,omitempty"`
	// Structure is the result of this node's checks of the database's b-trees. It is omitted before the first check.
	Structure *Structure `json:"structure,omitempty"`
	// Progress shows how much of the replica's initial copy (seeding) or repair is done. It is omitted if
	// neither is running or the progress is not yet known.
	Progress *Progress `json:"progress,omitempty"`
	// Changes is the status of the database's log of row changes on this node. It is omitted if the node has no
	// such log.
	Changes *ChangesList `json:"changes,omitempty"`
}

// Progress is the progress of seeding or repairing a replica.
type Progress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"` // amount of work in the whole seeding or repair; always positive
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

// GuardState is the state of a node's guard, the process that blocks writes if the node cannot.
type GuardState string

// The states of the guard, the helper process that makes a node's databases read-only if the node crashes or
// hangs.
const (
	GuardAlive  GuardState = "alive"
	GuardAbsent GuardState = "absent" // failed to start, or died and is being restarted
	GuardOff    GuardState = "off"    // the node runs without a guard process
)

// Guard is the status of the guard, the process that fences the node's databases if the node cannot.
type Guard struct {
	State GuardState `json:"state"`
	PID   int        `json:"pid"` // 0 if no guard is running
	// Restarts counts how often the guard process has exited unexpectedly or failed to start.
	Restarts int    `json:"restarts"`
	Error    string `json:"error"` // why the guard process is not running, if State is GuardAbsent
	// Late counts how often the node's guard process made the databases read-only too late, when another node
	// may already have been accepting writes. The count survives restarts. LateMS is the worst delay in
	// milliseconds, and LateAt is the time of the last occurrence in RFC 3339 format.
	Late   int     `json:"late,omitempty"`
	LateMS float64 `json:"late_ms,omitempty"`
	LateAt string  `json:"late_at,omitempty"`
}

// Disk is a file system that holds the responding node's data directory or databases.
type Disk struct {
	Path      string `json:"path"` // a directory on the file system
	SizeBytes int64  `json:"size_bytes"`
	FreeBytes int64  `json:"free_bytes"` // space available to the node's user
	// Error explains why the file system is not writable: it is read-only, failing or unresponsive. A file
	// system that is merely full has no Error.
	Error string `json:"error,omitempty"`
}

// NATS is the status of an external NATS server that carries the primary's transactions.
type NATS struct {
	URL string `json:"url"` // the server's URL, with any credentials hidden
	// Error describes why this node cannot use the NATS server, and how to fix that. It is empty if everything
	// works. While NATS is failing, followers pull commits instead of receiving them through NATS.
	Error string `json:"error"`
}

const (
	fullBytes = 1 << 20 // a disk with less free space is full
	// lowShare sets the relative threshold for low disk space: 1/20, or 5%, of the disk's size.
	lowShare = 20
	lowBytes = 1 << 30 // a disk with at least this much free space is never low
)

// Full reports whether less than 1 MiB is free.
func (d Disk) Full() bool { return d.FreeBytes < fullBytes }

// Low reports whether an operator should free up space: the disk is full, or its free space is below both
// 5% and 1 GiB.
func (d Disk) Low() bool {
	return d.Full() || d.FreeBytes < lowBytes && d.FreeBytes < d.SizeBytes/lowShare
}

// ArchiveState is the health of the archive.
type ArchiveState string

// The states of an archive.
const (
	ArchiveOK      ArchiveState = "ok"
	ArchiveLagging ArchiveState = "lagging"
	ArchiveFailing ArchiveState = "failing"
	ArchiveOff     ArchiveState = "off" // none is configured
	// ArchiveUnknown means that the responding node has no evidence that archiving works, and none that it
	// fails.
	ArchiveUnknown ArchiveState = "unknown"
)

// Archive is the status of the archive as known to the responding node.
type Archive struct {
	URL       string            `json:"url"`
	State     ArchiveState      `json:"state"`
	Encrypted bool              `json:"encrypted,omitempty"`
	Databases []ArchiveDatabase `json:"databases"`
	// Reason explains why State is unknown, or why the archive as a whole is failing. If the archive has
	// several destinations, Reason is empty and each entry of Places has its own.
	Reason string `json:"reason,omitempty"`
	// Places lists the destinations if the archive has more than one. In that case URL is the first
	// destination's, State is the worst state among them, and each database's progress is that of the
	// destination that is furthest ahead.
	Places []ArchivePlace `json:"places,omitempty"`
	// Vote is the status of the archive as a tiebreaking voter between two hosts. It is nil if that feature is
	// neither configured nor possible for this cluster.
	Vote *ArchiveVote `json:"vote,omitempty"`
	// Retention is the retention in force, or nil if it is unknown. Of several destinations, it describes one at
	// which expiry is held, or else the first.
	Retention *ArchiveRetention `json:"retention,omitempty"`
	// WriteError says why this node, which is not primary but may become it, could not continue the archive.
	WriteError string `json:"write_error,omitempty"`
	// Inherited means that this node has no --archive, and uses the cluster's.
	Inherited bool `json:"inherited,omitempty"`
}

// VoteState says whether the archive acts as the third voter of a two-host cluster.
type VoteState string

// The states of the archive voter (an object store that casts the third vote in a two-host cluster).
const (
	// VotePossible means that the archive's object store could act as the third voter of this two-host cluster,
	// but is not configured to.
	VotePossible VoteState = "possible"
	VoteWaiting  VoteState = "waiting" // the archive is configured to vote, but is not a voter yet; Error may say why
	// VoteUnneeded means that the archive's object store is configured to break ties between two hosts, but is
	// not used for that. The cluster has three or more voting hosts and needs no tiebreaker.
	VoteUnneeded VoteState = "unneeded"
	// VoteReady means that the archive's object store is available as the tiebreaking voter of a two-host
	// cluster. This node does not need that vote at the moment.
	VoteReady VoteState = "ready"
	// VoteNeeded means that the primary of a two-host cluster is using the archive as a third voter to keep its
	// quorum. Typically the second host is down. Only the primary reports this state.
	VoteNeeded      VoteState = "needed"
	VoteUnreachable VoteState = "unreachable" // the archive is a voter, but is unreachable
)

// ArchiveVote is the status of the archive voter (an object store that casts the third vote in a two-host
// cluster).
type ArchiveVote struct {
	State VoteState `json:"state"`
	// MayFail is how many more hosts can fail before the cluster stops accepting writes.
	MayFail int    `json:"may_fail"`
	Error   string `json:"error,omitempty"`
}

// ArchivePlace is the status of one destination of an archive that has several.
type ArchivePlace struct {
	URL       string            `json:"url"`
	State     ArchiveState      `json:"state"`
	Databases []ArchiveDatabase `json:"databases"`
	Reason    string            `json:"reason,omitempty"`    // why State is unknown, or why the whole destination is failing
	Retention *ArchiveRetention `json:"retention,omitempty"` // nil if unknown
}

// ArchiveDatabase is the archiving progress of one database.
type ArchiveDatabase struct {
	Name string `json:"name"`
	TXID string `json:"txid"`
	// The At field is the time of the newest archived commit in RFC 3339 format, or "" if unknown. A standby,
	// which replicates from the archive, reports the time of the last commit that it has applied.
	At    string `json:"at"`
	Error string `json:"error"`
	// Warning says why expired objects stay in the store. Restores are unaffected.
	Warning string `json:"warning,omitempty"`
	// Backlog is the number of known commits that are not yet archived. BacklogBytes is their size in the log,
	// and BacklogSeconds the age of the oldest; these two are set on the primary only.
	Backlog        uint64  `json:"backlog"`
	BacklogBytes   int64   `json:"backlog_bytes"`
	BacklogSeconds float64 `json:"backlog_seconds"`
	// ProvenTXID is the transaction up to which the database was restorable at the last check of the archive's
	// objects. ProvenAt is the time of that check.
	//
	// TestedTXID and TestedAt are the same for the last test restore, which reads and verifies all data.
	//
	// Times are in RFC 3339 format. The fields are empty if this node knows of no such check or test.
	ProvenTXID string `json:"proven_txid,omitempty"`
	ProvenAt   string `json:"proven_at,omitempty"`
	TestedTXID string `json:"tested_txid,omitempty"`
	TestedAt   string `json:"tested_at,omitempty"`
}
