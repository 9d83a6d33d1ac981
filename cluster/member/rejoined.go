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
	// rejoinCheckTimeout limits the RPC that asks a removed node whether it has rejoined the cluster. The RPC
	// is needed because the local Raft state may be stale. After a timeout, the next Raft connection from the
	// removed node triggers a retry.
	rejoinCheckTimeout = 5 * time.Second
)

// The rejoined type tracks which nodes have come back after "lsnode recover" removed them, so that their Raft
// connections are accepted again.
//
// The information comes from an RPC to each removed node. Waiting for the Raft log could take forever: if the
// rejected node is now the leader, no log entries arrive.
type rejoined struct {
	// The recovery map caches, by node ID, the recovery epoch that each removed node reports. That epoch
	// identifies a run of "lsnode recover". A removed node learns the latest one by rejoining. So a node that
	// reports this cluster's recovery epoch has rejoined.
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

// checkRejoined asks a node that "lsnode recover" removed for the epoch of its last known recovery, and caches
// the answer. If the answer matches this cluster's latest recovery, the node has rejoined, because only
// rejoining puts that recovery in its Raft state.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
