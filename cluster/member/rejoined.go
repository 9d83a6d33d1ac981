package member

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
)

const (
	// methodRecovered returns the epoch of the last quorum-loss recovery in the receiver's state, or zero if
	// there was none.
	methodRecovered = "cluster.recovered"
	// rejoinCheckTimeout limits the request that asks an excluded node whether it has rejoined. After a
	// timeout, that node's next Raft connection triggers a new request.
	rejoinCheckTimeout = 5 * time.Second
)

// rejoined tracks nodes that a quorum-loss recovery dropped and that have since rejoined, before this node's
// own state shows it.
//
// A node that is new, or was down at the time, still lists a rejoined node as dropped. If the rejoined node
// is Raft's leader, only it can send the log entry that corrects the list. Rejecting its connections would
// then stall this node permanently.
type rejoined struct {
	recovery sync.Map // node ID → epoch of the recovery that the node reported
	checking sync.Map // IDs of the nodes with a request in flight
}

func (m *Member) registerRecovered() {
	m.Server.Handle(methodRecovered,
		Method(func(context.Context, string, Empty) (uint64, error) { return m.State().Recovered, nil }))
}

// rejectsRaft reports whether to reject a node's Raft connection. It does so if a quorum-loss recovery
// excluded the node, unless the node is known to have joined the recovered cluster. It does not block: it
// asks a rejected node in the background whether it has joined.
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

// checkRejoined asks a node for the epoch of its last quorum-loss recovery, and stores the response for
// rejectsRaft. The node has rejoined if that epoch equals this node's.
func (m *Member) checkRejoined(id, address string) {
	defer m.rejoined.checking.Delete(id)
	ctx, cancel := context.WithTimeout(context.Background(), rejoinCheckTimeout)
	defer cancel()
	var epoch uint64
	if err := m.CallAddress(ctx, mux.At(id, address), methodRecovered, Empty{}, &epoch); err == nil {
		m.rejoined.recovery.Store(id, epoch)
	}
}
