package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stopSilently closes a node's network and then stops it, so that it fences its databases but cannot notify
// the voters.
func stopSilently(t *testing.T, n *node) {
	t.Helper()
	if err := n.c.Close(); err != nil {
		t.Error(err)
	}
	n.cancel()
	<-n.done
	n.c = nil
}

// TestSpokesman checks that a failover starts immediately when the voters are told that the dead primary can no
// longer write. The notice comes from a Spokesman, the RPC client of the primary's guard process. The lease and
// the Raft timeout are both far longer than the test, so neither can cause the failover.
func TestSpokesman(t *testing.T) { virtualtest.Run(t, testSpokesman) }

func testSpokesman(t *testing.T) {
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	w.timing.Lease, w.timing.Raft = 10*time.Minute, 10*time.Minute
	w.startThree()
	old := w.primary()
	id, peers, epoch := old.c.Self(), old.c.Peers(), old.c.State().Epoch
	if len(peers) != 2 {
		t.Fatalf("peers are %v", peers)
	}
	stopSilently(t, old)

	began := time.Now()
	s, err := cluster.NewSpokesman(w.token, id)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ctx := timeoutCtx(t)
	testenv.Eventually(t, "one of the voters takes over", func() bool {
		heard, err := s.TellFenced(ctx, epoch, peers)
		if err != nil {
			t.Log(err) // notifying the voters can time out on a busy machine, and is then retried
		}
		for end := time.Now().Add(5 * time.Second); heard == len(peers) && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			if w.currentPrimary() != nil {
				return true
			}
		}
		return false
	})
	next := w.primary()
	t.Logf("%s is primary after %v", next.name, time.Since(began))
	w.checkAcked(next)

	// Tell the voters again that the old primary has stopped writing. That must not depose the new primary.
	if _, err := s.TellFenced(ctx, epoch, peers); err != nil {
		t.Error(err)
	}
	if now := w.primary(); now != next {
		t.Errorf("%s is primary after the second time", now.name)
	}
}

// A Spokesman is the RPC client with which a node's guard process tells the voters that the node has stopped
// writing. It must fail with the wrong cluster token. It must also fail if a different node than expected
// answers at a voter's address.
func TestSpokesmanIsNotBelieved(t *testing.T) { virtualtest.Run(t, testSpokesmanIsNotBelieved) }

func testSpokesmanIsNotBelieved(t *testing.T) {
	w := startThree(t)
	n := w.primary()
	peers := n.c.Peers()
	ctx := timeoutCtx(t)
	stranger, err := cluster.NewSpokesman(secure.NewToken(), n.c.Self())
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if heard, err := stranger.TellFenced(ctx, 99, peers); heard != 0 || err == nil {
		t.Errorf("with another token %d have heard it: %v", heard, err)
	}
	friend, err := cluster.NewSpokesman(w.token, n.c.Self())
	if err != nil {
		t.Fatal(err)
	}
	defer friend.Close()
	swapped := []cluster.Peer{{ID: peers[0].ID, Address: peers[1].Address}}
	if heard, err := friend.TellFenced(ctx, 99, swapped); heard != 0 || err == nil {
		t.Errorf("at another's address %d have heard it: %v", heard, err)
	}
	if w.primary() != n {
		t.Error("another node is primary")
	}
}
