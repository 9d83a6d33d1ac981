package proxy

import (
	"context"
	"errors"
	"net"
)

var (
	// ErrLost is wrapped by [Cluster.Reach] if this node cannot wait for the client's bookmark: its commit was
	// lost, for example in a failover, or its database is unknown here.
	ErrLost = errors.New("the commit of the client's bookmark was lost in a failover or recovery")
	// ErrDeposed is wrapped by [Cluster.Committed] if this node is no longer primary in the given epoch.
	ErrDeposed = errors.New("this node is no longer the primary")
)

// View is a snapshot of the cluster state that routing depends on.
type View struct {
	Primary  string // ID of the last known primary; empty if there is none
	Writable uint64 // this node's epoch while it is primary and its application may receive writes, otherwise 0
	Readable bool   // this node has a usable replica of every proxied database
	// Changed is closed when the view may have changed. Not every change is signaled, so callers must also
	// poll.
	Changed <-chan struct{}
}

// Cluster is the proxy's interface to its node. Its methods are safe for concurrent use.
type Cluster interface {
	// Self returns this node's ID and its name.
	Self() (id, name string)

	// View returns the current routing state. It does not block.
	View() View

	// Alive reports whether a node appears to be alive. It is only a hint; correctness must not depend on it.
	Alive(node string) bool

	// Dial connects to the server ([Peers]) with which the given node accepts forwarded requests.
	Dial(ctx context.Context, node string) (net.Conn, error)

	// Reach blocks until the local replicas have reached all positions in marks. It returns an error if ctx is
	// done or a database is unavailable on this node. The error wraps ErrLost if a position is not in the
	// cluster's history or its database is unknown here.
	Reach(ctx context.Context, marks Marks) error

	// Seen returns the newest position of each database that a local reader may have seen. On the primary it
	// also sets Marks.Unknown, because readers there can see a commit before lsnode has captured it and
	// assigned it a position.
	Seen() Marks

	// Committed returns, for each database, a position that includes everything committed before the call. This
	// node must be primary in the given epoch. Committed fails if a database's commits cannot currently be
	// captured for replication. The error wraps ErrDeposed if the node stopped being primary before all commits
	// were captured.
	Committed(ctx context.Context, epoch uint64) (Marks, error)

	// Sync blocks until everything committed to the database before the call is durable on a quorum.
	Sync(ctx context.Context, database string) error
}
