package member

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/state"
)

// Answers asks a member for a sign of life, which takes a moment at most.
func (m *Member) Answers(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, m.Timing().Lease+time.Second)
	defer cancel()
	return m.Call(ctx, node, MethodPing, Empty{}, nil) == nil
}

// resolve returns where a member is, "host:port", as gossip or the state know it,
// or "".
func (m *Member) resolve(id string) string {
	if known, ok := m.Gossip(id); ok && known.Alive && known.Address != "" {
		return known.Address
	}
	return m.State().Nodes[id].Address
}

// HostPort is resolve, with Raft's configuration as the last resort: right after
// a start the state is still empty.
func (m *Member) HostPort(id string) string {
	if id == m.Self() {
		return m.advertise
	}
	if address := m.resolve(id); address != "" {
		return address
	}
	for _, other := range m.Raft.Configuration() {
		if other.ID == id {
			return other.Address
		}
	}
	return ""
}

// Acquaintances are the addresses of everyone else that this node has heard of.
func (m *Member) Acquaintances() []string {
	peers := m.config.Peers
	if by := m.joinedBy.Load(); by != nil {
		peers = append(slices.Clone(peers), *by...)
	}
	out := m.expand(peers)
	for _, other := range m.Raft.Configuration() {
		if address := m.HostPort(other.ID); other.ID != m.Self() && !archivevoter.Is(other.ID) && address != "" {
			out = append(out, mux.At(other.ID, address))
		}
	}
	return out
}

// expandWait is how long names of peers are looked up.
const expandWait = time.Second

// expand returns the addresses that names of peers stand for; none where nothing
// is known at present.
func (m *Member) expand(peers []string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), expandWait)
	defer cancel()
	addresses, err := discover.Expand(ctx, m.config.Resolver, peers)
	if err != nil {
		m.logger.Debug("look up peers", "error", err)
	}
	return slices.Clip(addresses)
}

// At is where a member was last known to be.
func At(n state.Node) string { return mux.At(n.ID, n.Address) }
