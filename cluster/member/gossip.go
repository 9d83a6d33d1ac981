package member

import (
	"context"
	"sync"

	"github.com/lsnode/lsnode/cluster/gossip"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/walstream/notify"
)

// gossiping is this node's part in gossip, which begins once the cluster's ID is
// known: its changes are passed on to whoever waits for the cluster's.
type gossiping struct {
	gossip *gossip.Gossip
	cancel context.CancelFunc
	wg     sync.WaitGroup // pass
}

// OpenGossip begins to gossip.
func (m *Member) OpenGossip(ctx context.Context) error {
	own, err := hostIP()
	if err != nil {
		return err
	}
	g, err := gossip.Open(ctx, gossip.Config{
		Host:      own,
		Mux:       m.Mux,
		Key:       m.Token().GossipKey(),
		Accept:    gossipKeys(m.Tokens()[1:]),
		Cluster:   m.ID(),
		Advertise: m.advertise,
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
	w := &gossiping{gossip: g, cancel: cancel}
	w.wg.Go(func() { w.pass(passing, &m.changed) })
	m.gossiping.Store(w)
	return nil
}

func (g *gossiping) pass(ctx context.Context, to *notify.Notifier) {
	for {
		changed := g.gossip.Changed()
		to.Notify()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Close ends gossip without a goodbye.
func (g *gossiping) Close() error {
	g.cancel()
	err := g.gossip.Close()
	g.wg.Wait()
	return err
}

// Gossip returns what is known of a member by gossip; ok is false if nothing is.
func (m *Member) Gossip(node string) (_ gossip.Member, ok bool) {
	if g := m.gossiping.Load(); g != nil {
		return g.gossip.Member(node)
	}
	return gossip.Member{}, false
}

// Version returns the program's version that a member has last said; "": none is
// known.
func (m *Member) Version(node string) string {
	if node == m.Self() {
		return m.config.Version
	}
	other, _ := m.Gossip(node)
	return other.Version
}

// Alive tells whether a member seems to be alive; this node is. Nothing that must
// be right may rest on it.
func (m *Member) Alive(node string) bool {
	other, _ := m.Gossip(node)
	return node == m.Self() || other.Alive
}

func gossipKeys(tokens []secure.Token) (keys [][]byte) {
	for _, t := range tokens {
		keys = append(keys, t.GossipKey())
	}
	return keys
}

// InGossip tells whether this node is in the cluster's gossip: it belongs to one, then.
func (m *Member) InGossip() bool { return m.gossiping.Load() != nil }

// AnnounceRole tells the others by gossip what this node is now.
func (m *Member) AnnounceRole(role string, epoch uint64) {
	if g := m.gossiping.Load(); g != nil {
		g.gossip.Announce(role, epoch)
	}
}

// Rekey has gossip use and accept other tokens.
func (m *Member) Rekey(use secure.Token, accept []secure.Token) error {
	if g := m.gossiping.Load(); g != nil {
		return g.gossip.Rekey(use.GossipKey(), gossipKeys(accept)...)
	}
	return nil
}
