package proxy

import (
	"context"
	"errors"
	"net"
)

var (
	// ErrLost means that a client has seen a commit that this node cannot provide by waiting. The commit was
	// lost, for example in a failover, or its database is unknown on this node. [Cluster.Reach] wraps this
	// error.
	ErrLost = errors.New("the commit of the client's bookmark was lost in a failover or recovery")
	// ErrDeposed is wrapped by [Cluster.Committed] if this node is no longer primary in the given epoch.
	ErrDeposed = errors.New("this node is no longer the primary")
)

// View is a snapshot of the cluster state that routing depends on.
type View struct {
	Primary  string // ID of the primary; empty if none is known or it has been silent too long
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

	// Dial opens a connection for forwarding requests to the given node. That node serves the connection with
	// [Peers].
	Dial(ctx context.Context, node string) (net.Conn, error)

	// Reach blocks until the local replicas of the proxied databases have reached the given positions. It
	// returns an error if ctx is done or a database is unavailable on this node. The error wraps ErrLost if a
	// position is not in the cluster's history or its database is unknown here.
	Reach(ctx context.Context, marks Marks) error

	// Seen returns, for each proxied database, the newest position that a local reader may have seen. Readers
	// on the primary can see a commit before lsnode has assigned it a position. On the primary, the result is
	// therefore flagged as possibly incomplete.
	Seen() Marks

	// Committed returns, for each proxied database, a position that includes everything committed before the
	// call. This node must be primary in the given epoch. Committed fails if lsnode cannot currently read a
	// database's commits from the WAL for replication. The error wraps ErrDeposed if the node stopped being
	// primary before all commits were read.
	Committed(ctx context.Context, epoch uint64) (Marks, error)

	// Sync blocks until everything committed to the database before the call is durable on a quorum.
	Sync(ctx context.Context, database string) error
}
