package cluster

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
)

// Data is what the cluster asks of the node's databases. At most one of RunPrimary
// and Follow runs at a time, with none of them while this node is a candidate;
// the other methods may be called at any time, concurrently.
type Data interface {
	// Positions answers a position request. From its beginning nothing of a
	// lower epoch than this one may be written to the log, applied or
	// acknowledged any more; the cluster has made that promise durable
	// ([Cluster.Promised]). It returns for each database the last position that
	// is durable in this node's log, cut back to the line ([state.Line.Cut]; the
	// log itself need not be cut). A database of which there is nothing is left
	// out. It is called again if an answer was lost.
	Positions(ctx context.Context, epoch uint64, line state.Line) (map[string]state.Position, error)

	// Advance prepares a term of this node: log and files stand at the targets
	// on return, durable, with what is missing fetched from the nodes that have
	// it, and what is off the line kept aside. The files stay fenced. It returns
	// where each database stands: the start of the term.
	Advance(ctx context.Context, epoch uint64, line state.Line,
		targets map[string]promote.Target) (map[string]state.Position, error)

	// RunPrimary is the whole of this node's time as primary: epoch records,
	// unfencing, capture, shipping. It writes only while the lease is valid.
	// When ctx ends it stops at once and fences all databases, and returns nil
	// once no write transaction can begin on any of them, otherwise an error that
	// says what is not fenced. It may return nil earlier to resign. A node that is
	// the sole voter ([Cluster.SoleVoter]) leaves its databases open and returns
	// nil as well.
	RunPrimary(ctx context.Context, r PrimaryTerm) error

	// Handover is called within RunPrimary, which goes on: it keeps writers out (with
	// a bounded wait), ships the tail, waits until the target has all of it
	// durable, and fences. After nil nothing is written in this term any more,
	// and RunPrimary's ctx ends. After an error writers are let in again.
	Handover(ctx context.Context, target string) error

	// Follow is this node's time as follower in a term: it ends with ctx, or
	// earlier with an error, and is then called again after a pause.
	Follow(ctx context.Context, t FollowerTerm) error

	// CaughtUp tells, on a primary, whether a member (this node included) has
	// durable everything whose sync was acknowledged, and keeps up with what is
	// shipped: so that it may count as a voter.
	CaughtUp(node string) bool

	// Expect has a primary answer no sync any more before those of the nodes that
	// keep up have it durable too, until release is called, so that soon they are
	// CaughtUp and stay so: while syncs are answered all the time, a node that
	// does not count for them hardly ever has everything. release may be called
	// again.
	Expect(nodes []string) (release func())

	// NoPromote tells whether this node abstains from being primary for now.
	NoPromote() bool
}

// DiskData is optionally implemented by a [Data] that knows how much room its disks have.
type DiskData interface {
	// DiskFull reports whether a disk that holds the data directory or a database is full. Elections wait for
	// it, so it must return promptly even if a disk hangs.
	DiskFull() bool
}

// PrimaryTerm is a primary's time in one epoch.
type PrimaryTerm struct {
	Epoch uint64
	Line  state.Line // this term included
	// Start is where each database begins. One that is missing is not begun
	// in this term: [Cluster.AddDatabase] begins it from nothing.
	Start map[string]state.Position
	Lease Lease
	// Stopped is since when nobody could write, by the monotonic clock; zero if
	// that is not known.
	Stopped time.Time
	// Chosen says that the primary before has handed over to this node, with all that was
	// written there.
	Chosen bool
	// Voters returns the voters whose acknowledgements count, and false once none
	// does any more: another node may be primary by then.
	Voters func() (ids []string, ok bool)
	// Abandon gives the lease up for good, whatever is still open for writing, and tells whether it has: only
	// if another voter can be primary. It is for databases that can't be closed, as their disk fails or
	// hangs: the guard sees to them, and the others wait for the lease's end. nil: it can't be given up.
	Abandon func(context.Context) bool
	// Silent tells whether a node has not answered for so long that nobody should wait
	// for it.
	Silent func(node string) bool
}

// Reign is another name of PrimaryTerm, for programs that use it.
type Reign = PrimaryTerm

// FollowerTerm is a follower's time under one primary.
type FollowerTerm struct {
	Epoch uint64 // of the primary; zero if there was none yet
	// Primary is the primary's ID. Empty means that there is none, that it was
	// this node in an earlier life, or that it is not known yet: the databases
	// stay fenced and readable.
	Primary string
	// Line is the history, the primary's term included: what is off it in this
	// node's logs has diverged. It is empty as long as it is not known. It never
	// goes back from one term to the next.
	Line state.Line
}

// Term is another name of FollowerTerm, for programs that use it.
type Term = FollowerTerm

// Lease tells until when a primary may write. Safe for concurrent use.
type Lease = promise.Lease

// SourceError is returned by [Data.Advance] if this node can't be primary without what another one
// has and does not give: that is closed, and opens only where it leads or follows. So it had better
// lead itself.
type SourceError struct {
	Node string // the other one's ID
	Err  error  // why it gives nothing
}

// Error implements error.
func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns why it gives nothing.
func (e *SourceError) Unwrap() error { return e.Err }
