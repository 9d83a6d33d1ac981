package proxy

import (
	"context"
	"errors"
	"net"
)

var (
	// ErrLost means that it is pointless to wait for a commit to reach this node. The commit was lost, for
	// example in a failover, or the node does not know its database.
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

	// Reach waits until the local replicas have caught up to the given positions. The error wraps ErrLost if a
	// commit was lost or this node does not know its database.
	Reach(ctx context.Context, marks Marks) error

	// Seen returns the newest position that local readers may have seen in each proxied database.
	//
	// On the primary, readers can see commits that have no position yet, so the result has Unknown set.
	Seen() Marks

	// Committed returns, for each proxied database, a position that includes everything committed before the
	// call. This node must be primary in the given epoch. Committed fails if lsnode cannot currently read a
	// database's commits from the WAL for replication. The error wraps ErrDeposed if the node stopped being
	// primary before all commits were read.
	Committed(ctx context.Context, epoch uint64) (Marks, error)

	// Sync blocks until everything committed to the database before the call is durable on a quorum.
	Sync(ctx context.Context, database string) error
}
