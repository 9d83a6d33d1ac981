package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/gossip"
	"github.com/lsnode/lsnode/internal/virtualtest"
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
