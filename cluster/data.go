package cluster

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
)

// Data is the cluster's interface to the node's databases. At most one of RunPrimary and Follow runs at a
// time, and neither runs while the node is a candidate. The other methods may be called concurrently at any
// time.
type Data interface {
	// Positions handles a candidate's position request. From the start of the call, nothing from a lower epoch
	// may be logged, applied or acknowledged. The cluster has already made that promise durable
	// ([Cluster.Promised]).
	//
	// Positions returns each database's last durable position in this node's log, truncated to the timeline
	// with [state.Line.Cut]. The log itself need not be truncated. Databases without any commits are omitted.
	// The call is repeated if a response is lost.
	Positions(ctx context.Context, epoch uint64, line state.Line) (map[string]state.Position, error)

	// Advance prepares the databases for this node's term. It fetches missing commits from the nodes that have
	// them and quarantines commits that are off the timeline. On return, the log and the files are durably at
	// the targets, and the files are still fenced. Advance returns each database's position, from which the
	// term starts.
	Advance(ctx context.Context, epoch uint64, line state.Line,
		targets map[string]promote.Target) (map[string]state.Position, error)

	// RunPrimary runs this node's term as primary: it logs the epoch records, unfences the databases, and
	// captures and ships commits. It writes only while the lease is valid.
	//
	// When ctx is done, it stops immediately and fences all databases. It returns nil once no write transaction
	// can start on any of them, and otherwise an error that names the unfenced databases. It may return nil
	// earlier to resign. A sole voter ([Cluster.SoleVoter]) leaves its databases unfenced and also returns nil.
	RunPrimary(ctx context.Context, r PrimaryTerm) error

	// Handover is called for a switchover while RunPrimary is running. It locks out writers, waiting only a
	// limited time for them, ships the remaining commits, waits until they are durable on the target, and
	// fences the databases. If it returns nil, nothing more is written in this term and RunPrimary's context is
	// canceled. If it returns an error, writers are admitted again.
	Handover(ctx context.Context, target string) error

	// Follow replicates from the primary of one term until ctx is done. If it returns earlier with an error, it
	// is called again after a pause.
	Follow(ctx context.Context, t FollowerTerm) error

	// CaughtUp reports, on a primary, whether a member may count as a voter: every acknowledged commit is
	// durable on it, and it keeps up with the shipped commits. The member may be this node.
	CaughtUp(node string) bool

	// Expect helps the given nodes to catch up, so that CaughtUp becomes true for them. Until release is
	// called, each sync on the primary waits for a quorum and also for every given node that keeps up with
	// replication. Without this wait, a steady stream of syncs would keep a node outside the quorum slightly
	// behind. The release function may be called more than once.
	Expect(nodes []string) (release func())

	// NoPromote reports whether this node currently declines to be primary.
	NoPromote() bool
}

// DiskData is optionally implemented by a [Data] that monitors free disk space.
type DiskData interface {
	// DiskFull reports whether a disk that holds the data directory or a database is full. Elections wait for
	// it, so it must return promptly even if a disk hangs.
	DiskFull() bool
}

// PrimaryTerm describes a primary's term in one epoch.
type PrimaryTerm struct {
	Epoch uint64
	Line  state.Line // the history of primaries and their start positions, including this term
	// Start holds each database's position at the start of the term. A database that is missing has not started
	// in this term; [Cluster.AddDatabase] starts it empty.
	Start map[string]state.Position
	Lease Lease
	// Stopped is when writes stopped on the previous primary, with a monotonic clock reading. It is zero if
	// unknown.
	Stopped time.Time
	// Chosen is true if the previous primary handed over to this node, with all its commits.
	Chosen bool
	// Voters returns the voters whose acknowledgements count. ok is false once no acknowledgement counts,
	// because another node may be primary.
	Voters func() (ids []string, ok bool)
	// Abandon permanently gives up the lease, even if databases are still writable, and reports whether it
	// did. It does so only if another voter can take over. If Abandon is nil, the lease cannot be given up.
	//
	// Call it if a failing or hung disk prevents closing the databases to writers. The guard, a separate
	// watchdog process, then handles them, and the other nodes wait for the lease to expire.
	Abandon func(context.Context) bool
	// Silent reports whether a node has been unresponsive for so long that callers should not wait for it.
	Silent func(node string) bool
}

// Reign is an alias of PrimaryTerm, kept for compatibility.
type Reign = PrimaryTerm

// FollowerTerm describes a follower's time under one primary.
type FollowerTerm struct {
	Epoch uint64 // the primary's epoch; zero if there has been no primary
	// Primary is the primary's ID. It is empty if there is no primary, if the primary is not known yet, or if
	// the last primary was this node itself. The databases then stay fenced and readable.
	Primary string
	// Line is the timeline: the history of primaries, including this one, and the positions at which their
	// terms start. Local commits that are not on it have diverged. Line is empty while unknown. Otherwise it
	// is never older than in an earlier call of [Data.Follow].
	Line state.Line
}

// Term is an alias of FollowerTerm, kept for compatibility.
type Term = FollowerTerm

// Lease reports how long a primary may write. It is safe for concurrent use.
type Lease = promise.Lease

// SourceError is returned by [Data.Advance] if this node needs commits that another node has, and that node
// refuses to serve them. Typically that node cannot open its databases, because it does so only as primary or
// follower, and there is no primary to follow. It should therefore become the candidate instead.
type SourceError struct {
	Node string // ID of the node that has the commits
	Err  error  // why it cannot serve them
}

// Error implements error.
func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *SourceError) Unwrap() error { return e.Err }
