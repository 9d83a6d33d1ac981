package member

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

const (
	// methodRecovered is the RPC method that asks a node for the epoch of the last quorum-loss recovery that it
	// knows of. The response is zero if there was none.
	methodRecovered = "cluster.recovered"
	// rejoinCheckTimeout limits the RPC that asks a former member whether it has rejoined the cluster after
	// "lsnode recover". If the RPC times out, it is repeated when that node next opens a Raft connection.
	rejoinCheckTimeout = 5 * time.Second
)

// rejoined tracks nodes that have rejoined the cluster after a quorum-loss recovery excluded them. This node
// normally rejects Raft connections from excluded nodes, and must stop doing so once they have rejoined.
//
// The replicated state is not enough for that. If this node is new or was down, its state can still list a
// rejoined node as excluded. If the rejoined node is the Raft leader, only it can send the log entry that
// corrects the list. Rejecting its connections would then stall this node permanently.
type rejoined struct {
	// The recovery field caches, by node ID, the epoch that each node reported for its cluster's last "lsnode
	// recover". A node that reports this cluster's latest recovery has rejoined.
	recovery sync.Map
	// checking holds the IDs of the nodes for which a checkRejoined call is running, so that each node has at
	// most one.
	checking sync.Map
}

func (m *Member) registerRecovered() {
	m.Server.Handle(methodRecovered,
		Method(func(context.Context, string, Empty) (uint64, error) { return m.State().Recovered, nil }))
}

// rejectsRaft reports whether to reject a node's Raft connection because a quorum-loss recovery excluded the
// node. A node that is known to have rejoined is accepted.
//
// rejectsRaft does not block. When it rejects a node, it asks that node in the background, by RPC, whether it
// has rejoined. A later connection can then succeed.
func (m *Member) rejectsRaft(id string) bool {
	s := m.State()
	node, dropped := s.Dropped[id]
	if reported, _ := m.rejoined.recovery.Load(id); !dropped || reported == s.Recovered {
		return false
	}
	if _, busy := m.rejoined.checking.LoadOrStore(id, true); !busy {
		go m.checkRejoined(id, cmp.Or(m.resolve(id), node.Address))
	}
	return true
}

// checkRejoined finds out whether a former member has come back after "lsnode recover" rebuilt the cluster
// without it. It asks that node for the latest recovery in its replicated state, and caches the answer. A node
// that reports this cluster's latest recovery must have rejoined, because that is the only way for the recovery
// to enter its state.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
