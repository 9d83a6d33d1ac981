package member

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/internal/gossip"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// gossipRunner owns the gossip instance, which starts once the cluster ID is known, forwards its
// changes to [Member.Changed], and keeps this node's address up to date.
type gossipRunner struct {
	changed *notify.Notifier // the member's
	gossip  *gossip.Gossip
	cancel  context.CancelFunc
	wg      sync.WaitGroup // waits for the goroutines that OpenGossip starts
	ip      atomic.Value   // the announced "IP:port", a string
}

// OpenGossip starts gossip.
func (m *Member) OpenGossip(ctx context.Context) error {
	g, err := gossip.Open(ctx, gossip.Config{
		Host:      m.address.Host,
		Mux:       m.Mux,
		Key:       m.Token().GossipKey(),
		Accept:    gossipKeys(m.Tokens()[1:]),
		Cluster:   m.ID(),
		Advertise: m.Address(),
		Name:      m.config.Name,
		HTTP:      m.config.HTTPAddr,
		Version:   m.config.Version,
		Known:     m.Acquaintances,
		Logger:    m.logger,
	})
	if err != nil {
		return err
	}
	passing, cancel := context.WithCancel(context.Background())
	w := &gossipRunner{gossip: g, cancel: cancel, changed: &m.changed}
	w.wg.Go(func() { w.forwardChanges(passing) })
	w.wg.Go(func() { m.address.Maintain(passing, m.addressPeers) })
	w.wg.Go(func() { m.address.Follow(passing, w.announceAddress) })
	m.gossiping.Store(w)
	return nil
}

func (g *gossipRunner) forwardChanges(ctx context.Context) {
	for {
		changed := g.gossip.Changed()
		g.changed.Notify()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (g *gossipRunner) announceAddress(address string, ip netip.AddrPort) {
	g.gossip.AnnounceAddress(address, ip)
	g.ip.Store(ip.String())
	g.changed.Notify()
}

// GossipIP returns the "IP:port" at which this node expects gossip's packets, or "" if it is unknown.
func (m *Member) GossipIP() (ip string) {
	if g := m.gossiping.Load(); g != nil {
		ip, _ = g.ip.Load().(string)
	}
	return ip
}

// Close stops gossip without notifying the other nodes.
func (g *gossipRunner) Close() error {
	g.cancel()
	err := g.gossip.Close()
	g.wg.Wait()
	return err
}

// Gossip returns the gossip information about a member. ok is false if there is none.
func (m *Member) Gossip(node string) (_ gossip.Member, ok bool) {
	if g := m.gossiping.Load(); g != nil {
		return g.gossip.Member(node)
	}
	return gossip.Member{}, false
}

// Version returns the version that a member last advertised, or "" if it is unknown.
func (m *Member) Version(node string) string {
	if node == m.Self() {
		return m.config.Version
	}
	other, _ := m.Gossip(node)
	return other.Version
}

// Alive reports whether gossip considers a member alive, or the member responds to pings over TCP. It is always true
// for this node. The result is a hint, and correctness must not depend on it.
func (m *Member) Alive(node string) bool {
	other, _ := m.Gossip(node)
	return node == m.Self() || other.Alive || m.missesOf(node).count >= missesAlive
}

func gossipKeys(tokens []secure.Token) (keys [][]byte) {
	for _, t := range tokens {
		keys = append(keys, t.GossipKey())
	}
	return keys
}

// InGossip reports whether gossip has started, which implies that this node belongs to a cluster.
func (m *Member) InGossip() bool { return m.gossiping.Load() != nil }

// AnnounceRole advertises this node's role and epoch by gossip.
func (m *Member) AnnounceRole(role string, epoch uint64) {
	if g := m.gossiping.Load(); g != nil {
		g.gossip.Announce(role, epoch)
	}
}

// AnnounceDiskFull advertises by gossip whether a disk of this node is full.
func (m *Member) AnnounceDiskFull(full bool) {
	if g := m.gossiping.Load(); g != nil {
		g.gossip.AnnounceDiskFull(full)
	}
}

// AnnounceProblem advertises by gossip why this node does not serve current data, or "" if it does.
func (m *Member) AnnounceProblem(problem string) {
	if g := m.gossiping.Load(); g != nil {
		g.gossip.AnnounceProblem(problem)
	}
}

// AnnounceApplication advertises the state of this node's application by gossip.
func (m *Member) AnnounceApplication(state string) {
	if g := m.gossiping.Load(); g != nil {
		g.gossip.AnnounceApplication(state)
	}
}

// Rekey changes the token that gossip encrypts with, and the additional tokens that it accepts.
func (m *Member) Rekey(use secure.Token, accept []secure.Token) error {
	if g := m.gossiping.Load(); g != nil {
		return g.gossip.Rekey(use.GossipKey(), gossipKeys(accept)...)
	}
	return nil
}
