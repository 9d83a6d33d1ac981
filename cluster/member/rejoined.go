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
	// rejoinCheckTimeout limits the RPC that asks a node whether it has rejoined the cluster, in case the local
	// member list is outdated. After a timeout, the node's next Raft connection triggers a retry.
	rejoinCheckTimeout = 5 * time.Second
)

// rejoined tracks which nodes have come back after "lsnode recover" removed them, so that their Raft
// connections are accepted again.
//
// A lagging node cannot wait for the Raft log to bring this news. If the returning node is now the leader,
// rejecting its connections would block the log forever.
type rejoined struct {
	// The recovery map caches each node's answer to the question "in which epoch did lsnode recover last run?",
	// by node ID. An answer that matches this node's own shows that the other node has rejoined.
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

// checkRejoined asks a removed node for the epoch in which "lsnode recover" last ran, and caches the answer.
// That node's Raft state includes the recovery that removed it only once the node has rejoined the cluster.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
