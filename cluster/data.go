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
	// Positions reports how far this node's databases have come, for a candidate that wants to become primary
	// in the given epoch. From the start of the call, this node must not log, apply or acknowledge commits from
	// earlier epochs. The cluster has already recorded the new epoch on disk; see [Cluster.Promised].
	//
	// For each database, the result has the last durable position that is on the given timeline; see
	// [state.Line.Cut]. Later commits that are not on the timeline may stay in the local log. A database with
	// no position on the timeline is omitted. The call is repeated if a response is lost.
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

	// Expect helps nodes that are only slightly behind to satisfy CaughtUp.
	//
	// Normally the primary acknowledges a commit as soon as a quorum has it. Under steady writes, a slightly
	// slower node would therefore always lack the newest acknowledged commit. Until release is called, the
	// primary also waits for the given nodes. It ignores those that are far behind, which would stall
	// acknowledgments. Release may be called more than once.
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
	// Line is the cluster's timeline: each primary so far, with the database positions at which it took over.
	// The last entry is this primary.
	Line state.Line
	// Start holds each database's position at the moment this primary took over. If a database has no entry,
	// the primary can call [Cluster.AddDatabase] to record that it starts out empty.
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
	// Abandon ends this primary's term and stops renewing its lease, even if databases are still writable. It
	// does so only if another voter can take over, and reports whether it did. Abandon may be nil.
	//
	// Call it if a failing or hung disk prevents making the databases read-only. That task then falls to the
	// guard, a separate watchdog process. The other nodes wait for the lease to expire before they take over.
	Abandon func(context.Context) bool
	// Silent reports whether a node has been unresponsive for so long that callers should not wait for it.
	Silent func(node string) bool
}

// Reign is an alias of PrimaryTerm, kept for compatibility.
type Reign = PrimaryTerm

// FollowerTerm describes a follower's time under one primary.
type FollowerTerm struct {
	Epoch uint64 // the primary's epoch; zero if there has been no primary or it is not known yet
	// Primary is the ID of the node to replicate from. It is empty if there is no primary or it is not known
	// yet. It is also empty if the cluster state still names this node as primary, since a node cannot follow
	// itself. While it is empty, the databases stay read-only.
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

// SourceError is returned by [Data.Advance] if this node cannot become primary because another node does not
// serve the commits that it needs.
//
// A node opens its databases only once it is primary or follows one. A node that starts during an election may
// therefore have commits that it cannot serve yet. The cluster then tries to make that node primary instead.
type SourceError struct {
	Node string // ID of the node that has the commits that this node lacks
	Err  error  // why the source node did not serve the commits
}

// Error implements error.
func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *SourceError) Unwrap() error { return e.Err }
