package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// respond gives every request for a method the same result.
func respond(c *cluster.Cluster, method string, response any, err error) {
	c.Server.Handle(method, member.Method(func(context.Context, string, member.Empty) (any, error) { return response, err }))
}

// olderPeer imitates a member of the given cluster whose version names no cluster in the handshake. It responds to
// every announcement that the sender was removed.
func (w *testCluster) olderPeer(clusterID string) (c *cluster.Cluster, address string) {
	c, address = w.openFounder("older", 2)
	respond(c, bootstrapvote.MethodMeet, bootstrapvote.MeetAnswer{Cluster: clusterID}, nil)
	respond(c, "cluster.announce", nil, member.ErrRemoved)
	return c, address
}

func TestOnlyItsOwnClusterRemovesANode(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, primary := startOne(t)
		own := primary.c.ID()
		n := w.add("r", func(c *cluster.Config) { c.Nonvoter = true })
		n.start(primary.c.Address())
		n.awaitFollower()
		n.stop()
		primary.stop()
		peer, address := w.olderPeer("another")
		n.configure = func(c *cluster.Config) { c.Nonvoter, c.Peers = true, []string{address} }
		n.start()
		time.Sleep(10 * time.Second)
		if err := n.c.Removal(); err != nil {
			t.Fatalf("another cluster has stopped the node: %v", err)
		}
		respond(peer, bootstrapvote.MethodMeet, nil, errInjected)
		time.Sleep(10 * time.Second)
		if err := n.c.Removal(); err != nil {
			t.Fatalf("an unknown cluster has stopped the node: %v", err)
		}
		respond(peer, bootstrapvote.MethodMeet, bootstrapvote.MeetAnswer{Cluster: own}, nil)
		n.awaitRemoved()
	})
}

// The node has bootstrapped a cluster by mistake, and would stay a second primary.
func TestLoneNodeStopsIfAnOlderPeerHasAnotherCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, n := startOne(t)
		n.stop()
		_, address := w.olderPeer("another")
		n.configure = func(c *cluster.Config) { c.Peers = []string{address} }
		n.start()
		if err := n.awaitEnd(); !errors.Is(err, member.ErrNotFresh) {
			t.Errorf("got error %v, want %v", err, member.ErrNotFresh)
		}
	})
}

// An expired replica discards its Raft state and joins again, which must not move it into a recovered cluster while
// the original one is running.
func TestMistakenRecoveryTakesNoEphemeralReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, recovered, old := splitByRecovery(t, nil)
		wantResponse := func(want error) {
			t.Helper()
			request := map[string]any{"node": state.Node{ID: "stranger", Name: "e", Ephemeral: true}}
			if err := recovered.c.Call(timeoutCtx(t), recovered.id, "cluster.announce", request, nil); !errors.Is(err, want) {
				t.Errorf("got error %v, want %v", err, want)
			}
		}
		wantResponse(member.ErrExpired)
		old[0].start()
		respond(old[0].c, "cluster.lived", map[string]bool{"lived": true}, nil)
		wantResponse(member.ErrNoPrimary)
	})
}
