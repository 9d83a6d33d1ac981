package member

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// ForgetFormerMembers periodically releases what this node has cached about nodes that are no longer members:
// addresses, gossip state and connections. Under an autoscaler, these would otherwise grow without limit. It runs
// until ctx is done.
func (m *Member) ForgetFormerMembers(ctx context.Context, interval time.Duration) {
	for {
		select {
		case <-coalesce.After(interval):
		case <-ctx.Done():
			return
		}
		s, current := m.Current()
		if !current {
			continue
		}
		known := map[string]bool{}
		for _, other := range m.Raft.Configuration() {
			known[other.ID] = true
		}
		former := func(id string) bool {
			return !known[id] && s.Nodes[id].ID == "" && s.Dropped[id].ID == "" && !m.Alive(id)
		}
		m.Mux.Forget(former)
		m.Raft.Forget(former)
		m.Client.Forget(func(address string) bool {
			id, _, _ := mux.SplitAddress(address)
			return id != "" && former(id)
		})
		if g := m.gossiping.Load(); g != nil {
			g.gossip.Forget(former)
		}
	}
}
