package consensus

import (
	"cmp"
	"errors"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

// Protocol is the ALPN of Raft's connections.
const Protocol = "lsnode-raft/1"

// Timing holds Raft's timeouts. All nodes of a cluster should use the same values.
type Timing struct {
	// Heartbeat is the minimum time that a follower waits without contact from the leader before it attempts an
	// election. The leader sends each voter five to ten heartbeats in that time. Default 400 ms.
	Heartbeat time.Duration
	// The Election timeout is the minimum wait before an undecided election is repeated. It defaults to the
	// Heartbeat timeout and must not be shorter.
	//
	// A leadership transfer waits this long for its target to catch up, and this long again for the target to
	// be elected.
	Election time.Duration
	// LeaderLease is how long a leader waits without responses from a quorum before it steps down. It must be
	// at most Heartbeat, which is the default.
	LeaderLease time.Duration
	// Commit is roughly how soon the leader sends a new commit index to followers when there are no new entries
	// to carry it. It does not delay commits on the leader. Default 10 ms.
	Commit time.Duration
	// Silence is how long all other voting hosts must be unresponsive before this node turns to the archive
	// voter (an object store that casts the third vote). Default 200 ms.
	Silence time.Duration
	// Network is the timeout for one request or connection attempt to another node. Default 2 s.
	Network time.Duration
}

func (t Timing) withDefaults() Timing {
	t.Heartbeat = cmp.Or(t.Heartbeat, 400*time.Millisecond)
	t.Election = cmp.Or(t.Election, t.Heartbeat)
	t.LeaderLease = cmp.Or(t.LeaderLease, t.Heartbeat)
	t.Commit = cmp.Or(t.Commit, 10*time.Millisecond)
	t.Silence = cmp.Or(t.Silence, 200*time.Millisecond)
	t.Network = cmp.Or(t.Network, 2*time.Second)
	return t
}

// Machine is the replicated state machine. Its methods are called by one goroutine at a time, and every
// node applies the same commands in the same order.
type Machine interface {
	// Apply executes a committed command. It must depend only on the state and the command. Its result is
	// returned by [Consensus.Apply] on the proposing node.
	Apply(index uint64, command []byte) any
	// Snapshot returns the whole state, encoded.
	Snapshot() ([]byte, error)
	// Restore replaces the entire state with the output of Snapshot, which may come from another node or
	// another version of lsnode.
	Restore(snapshot []byte) error
}

// Config configures [Open]. Dir, Mux and Machine are required.
type Config struct {
	// NeedsLog makes an empty or missing log an error.
	NeedsLog bool
	// Dir is the directory for the log and snapshots. It is created if necessary and must not be shared with
	// other nodes.
	Dir string
	// Mux carries Raft's connections over the node's cluster port.
	Mux *mux.Mux
	// Advertise is this node's address as "host:port". It defaults to the listen address of Mux.
	Advertise string
	// Resolve returns a node's current "host:port" address, or "" to use the address in Raft's configuration.
	// Optional.
	Resolve func(nodeID string) string
	// Refuse reports whether to reject incoming connections from a node that is not in Raft's configuration. It
	// is needed because Raft trusts any peer that claims to be the leader. By default no node is rejected.
	Refuse func(nodeID string) bool
	// Witness reports whether a node is a witness. A leadership transfer without an explicit target never picks
	// a witness. By default no node is one.
	Witness func(nodeID string) bool
	// Ready is closed when this node may participate in Raft. Until then it neither serves nor dials
	// connections. By default it participates immediately.
	Ready <-chan struct{}
	// Machine is the replicated state machine.
	Machine Machine
	// Timing sets Raft's timeouts. Zero fields get their defaults.
	Timing Timing
	// Logger receives log messages. By default they are discarded.
	Logger *slog.Logger
}

func (c Config) withDefaults() (Config, error) {
	if c.Dir == "" || c.Mux == nil || c.Machine == nil {
		return c, errors.New("directory, port and machine are required")
	}
	if c.Advertise == "" {
		c.Advertise = c.Mux.Addr().String()
	}
	if c.Resolve == nil {
		c.Resolve = func(string) string { return "" }
	}
	if c.Refuse == nil {
		c.Refuse = func(string) bool { return false }
	}
	if c.Witness == nil {
		c.Witness = func(string) bool { return false }
	}
	if c.Ready == nil {
		ready := make(chan struct{})
		close(ready)
		c.Ready = ready
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Timing = c.Timing.withDefaults()
	return c, nil
}
