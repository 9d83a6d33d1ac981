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
	// The local state may still list a node as removed after it has rejoined, so this node asks it directly.
	// rejoinCheckTimeout limits that RPC. After a timeout, the node's next Raft connection triggers a retry.
	rejoinCheckTimeout = 5 * time.Second
)

// rejoined tracks which nodes have come back after "lsnode recover" removed them, so that their Raft
// connections are accepted again.
//
// This node asks them by RPC instead of waiting for the Raft log. A returning node may now be the leader, and
// while its connections are rejected, no log entries arrive.
type rejoined struct {
	// The recovery map caches, by node ID, the epoch of the last "lsnode recover" that each removed node knows
	// of. A removed node gets that epoch by rejoining this cluster, so a match with this node's own value shows
	// that it is back.
	recovery sync.Map
	// checking holds the IDs of the nodes for which a checkRejoined call is running, so that each node has at
	// most one.
	checking sync.Map
}

func (m *Member) registerRecovered() {
	m.Server.Handle(methodRecovered,
		Method(func(context.Context, string, Empty) (uint64, error) { return m.State().Recovered, nil }))
}

// rejectsRaft reports whether to refuse Raft connections from a node because "lsnode recover" removed it from
// the cluster. It does not block.
//
// The node may have joined again without this node's knowledge. rejectsRaft checks for that in the background,
// so a later connection may succeed.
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

// checkRejoined helps to detect that a node removed by "lsnode recover" has come back. It asks the node for the
// epoch of its last known recovery, and caches the answer. Until the node rejoins, its Raft state lacks the
// recovery that removed it.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
