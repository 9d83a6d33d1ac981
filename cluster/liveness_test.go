package cluster_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/internal/gossip"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A member that gossip cannot reach counts as alive for as long as it responds over TCP.
func TestMemberWithoutGossipIsAlive(t *testing.T) { virtualtest.Run(t, testMemberWithoutGossipIsAlive) }

func testMemberWithoutGossipIsAlive(t *testing.T) {
	w, first := startOne(t)
	second := w.add("n2", nil)
	second.start(first.c.Address())
	testenv.Eventually(t, "gossip sees the member", func() bool { return first.c.Alive(second.id) })
	if first.c.GossipBlocked(second.id) {
		t.Error("gossip is reported as blocked while it works")
	}
	for _, n := range w.nodes {
		n.c.Mux.Handle(gossip.Protocol, nil) // gossip's fallback, which succeeds only on a fast network
		if err := n.c.Mux.PacketConn().SetWriteDeadline(time.Unix(1, 0)); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Eventually(t, "the member is alive without gossip", func() bool {
		return first.c.GossipBlocked(second.id) && first.c.Alive(second.id)
	})
	second.kill()
	testenv.Eventually(t, "the member is dead", func() bool { return !first.c.Alive(second.id) && !first.c.GossipBlocked(second.id) })
}

// changingResolver resolves every name to one address.
type changingResolver struct {
	discover.Resolver
	address atomic.Value
}

func (r *changingResolver) LookupHost(context.Context, string) ([]string, error) {
	return []string{r.address.Load().(string)}, nil
}

// Gossip fails while a node's name has the address of its predecessor, and recovers as soon as the name is correct.
func TestGossipFollowsOwnName(t *testing.T) {
	_, _ = net.LookupHost("localhost") // package net must create its global channels outside virtual time
	virtualtest.Run(t, testGossipFollowsOwnName)
}

func testGossipFollowsOwnName(t *testing.T) {
	w, first := startOne(t)
	names := new(changingResolver)
	names.address.Store("127.0.0.1")
	w.net.Cut(first.host, "127.0.0.1")
	second := w.add("n2", func(c *cluster.Config) { c.Advertise, c.Resolver = "localhost:0", names })
	second.start(first.c.Address())
	w.net.SetRoundTrip(first.host, second.host, 200*time.Millisecond) // too slow for gossip's probes over TCP
	testenv.Eventually(t, "gossip fails", func() bool { return first.c.GossipBlocked(second.id) })
	time.Sleep(30 * time.Second)
	names.address.Store(second.host)
	time.Sleep(10 * time.Second)
	for range 30 {
		if gossiped, _ := first.c.Gossip(second.id); !gossiped.Alive || first.c.GossipBlocked(second.id) || second.c.GossipBlocked(first.id) {
			t.Fatalf("gossip still fails: %+v", gossiped)
		}
		time.Sleep(time.Second)
	}
}
