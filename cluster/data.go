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
	// Positions returns this node's database positions for a node that wants to become primary in the given
	// epoch. From the start of the call, nothing from a lower epoch may be logged, applied or acknowledged. The
	// cluster has already stored that promise on disk ([Cluster.Promised]).
	//
	// For each database, Positions returns the last durable position that belongs to the cluster's history, the
	// line argument (see [state.Line.Cut]). Diverged commits after that position may stay in the local log.
	// Databases without such a position are omitted. The call is repeated if a response is lost.
	Positions(ctx context.Context, epoch uint64, line state.Line) (map[string]state.Position, error)

	// Advance brings each database to its target position before this node becomes primary. It fetches missing
	// commits from the nodes that have them. It quarantines (sets aside) local commits that are not part of the
	// cluster's history, the line argument.
	//
	// On success, the transaction log and the database files are durably at the target positions, and the files
	// still reject writes. Advance returns the position at which each database starts the new term.
	Advance(ctx context.Context, epoch uint64, line state.Line,
		targets map[string]promote.Target) (map[string]state.Position, error)

	// RunPrimary runs this node's term as primary. It logs the start of the epoch, opens the databases to
	// writers, and captures and ships commits. It writes only while the lease is valid.
	//
	// When ctx is done, it stops immediately and fences all databases (makes them read-only). It returns nil
	// once no write transaction can start on any of them. An error means that some databases may still be
	// writable. It may return nil earlier to resign. A sole voter ([Cluster.SoleVoter]) leaves its databases
	// writable and also returns nil.
	RunPrimary(ctx context.Context, r PrimaryTerm) error

	// Handover is called for a switchover while RunPrimary is running. It locks out writers, waiting only a
	// limited time for them, ships the remaining commits, waits until they are durable on the target, and
	// fences the databases. If it returns nil, nothing more is written in this term and RunPrimary's context is
	// canceled. If it returns an error, writers are admitted again.
	Handover(ctx context.Context, target string) error

	// Follow replicates from the primary of one term until ctx is done. If it returns earlier, the cluster
	// treats that as an error and calls it again after a pause.
	Follow(ctx context.Context, t FollowerTerm) error

	// CaughtUp reports, on a primary, whether a member may count as a voter: every acknowledged commit is
	// durable on it, and it keeps up with the shipped commits. The member may be this node.
	CaughtUp(node string) bool

	// Expect helps the given nodes to catch up, so that CaughtUp becomes true for them.
	//
	// Normally the primary acknowledges a commit as soon as a quorum has it. Under steady writes, a slightly
	// slower node would therefore always lack the newest acknowledged commit. Until the release function is
	// called, the primary also waits for the given nodes, except those that already lag in replication. The
	// release function may be called more than once.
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
	// Start holds each database's position at the start of the term. A database without an entry is not part of
	// the term yet. [Cluster.AddDatabase] adds it to the term as an empty database.
	Start map[string]state.Position
	Lease Lease
	// Stopped is when writes stopped on the previous primary, with a monotonic clock reading. It is zero if
	// unknown.
	Stopped time.Time
	// Chosen is true if the previous primary handed over to this node, with all its commits.
	Chosen bool
	// Voters returns the voters whose acknowledgments of commits count toward a quorum. The ok result is false
	// once another node may be primary. From then on no acknowledgment counts.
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
	Epoch uint64 // the primary's epoch; zero if there has been no primary or it is not known yet
	// Primary is the primary's ID. It is empty if there is no primary, if the primary is not known yet, or if
	// the last primary was this node itself. The databases then stay fenced and readable.
	Primary string
	// Line is the cluster's history: the sequence of primaries up to the current one, and the database
	// positions at which each took over. Local commits outside that history have diverged. Line is empty while
	// it is unknown. Apart from that, successive calls of [Data.Follow] receive the same history or a newer
	// one.
	Line state.Line
}

// Term is an alias of FollowerTerm, kept for compatibility.
type Term = FollowerTerm

// Lease reports how long a primary may write. It is safe for concurrent use.
type Lease = promise.Lease

// SourceError is returned by [Data.Advance] if this node needs commits from another node, the source, and the
// source refuses to serve them.
//
// A node opens its databases only as primary or while it follows a primary. During an election the source may
// therefore be unable to read its own commits. The cluster then tries to make the source primary instead of
// this node.
type SourceError struct {
	Node string // ID of the node that has the commits
	Err  error  // why the source node did not serve the commits
}

// Error implements error.
func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *SourceError) Unwrap() error { return e.Err }
