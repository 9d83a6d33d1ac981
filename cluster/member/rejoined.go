package member

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

const (
	// methodRecovered returns the epoch of the recovery from which a node's cluster continues.
	methodRecovered = "cluster.recovered"
	// rejoinCheckTimeout limits one request to a dropped node. Raft's next connection starts another.
	rejoinCheckTimeout = 5 * time.Second
)

// rejoined tracks the dropped nodes that have rejoined the cluster, before this node's own state shows it.
//
// A node that is new, or was down at the time, still lists such a node as dropped. If the rejoined node is
// Raft's leader, it is the only source of the log entry that corrects the list, so rejecting its connections
// would stall this node permanently.
type rejoined struct {
	recovery sync.Map // node ID → epoch of the recovery that the node reported
	checking sync.Map // IDs of the nodes with a request in flight
}

func (m *Member) registerRecovered() {
	m.Server.Handle(methodRecovered,
		Method(func(context.Context, string, Empty) (uint64, error) { return m.State().Recovered, nil }))
}

// rejectsRaft reports whether to reject a node's Raft connection: a recovery dropped the node, and it is not
// known to continue from that same recovery. It does not block, and queries a rejected node in the background.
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

// checkRejoined records the recovery from which a node continues.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
