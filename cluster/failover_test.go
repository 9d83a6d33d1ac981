package cluster_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startThreeLAN starts three voters with LAN timing, for tests in which the primary fails.
func startThreeLAN(t *testing.T) *testCluster {
	t.Helper()
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	w.startThree()
	return w
}

// TestFailOver repeatedly kills the primary. Each time another node takes over with all acknowledged
// commits, and the killed node restarts at a new address.
func TestFailOver(t *testing.T) { virtualtest.Run(t, testFailOver) }

func testFailOver(t *testing.T) {
	w := startThreeLAN(t)
	for round := range 4 {
		old := w.primary()
		began := time.Now()
		old.kill()
		next := w.primary()
		t.Logf("round %d: %s after %s within %v", round, next.name, old.name, time.Since(began))
		w.checkAcked(next)
		old.start()
		testenv.Eventually(t, old.name+" follows or leads", func() bool {
			return old.c.Role() == cluster.RoleFollower || old.c.Role() == cluster.RolePrimary
		})
	}
}

// TestRunReportsFailedFence checks that Run returns an error if the databases cannot be fenced at shutdown.
func TestRunReportsFailedFence(t *testing.T) { virtualtest.Run(t, testRunReportsFailedFence) }

func testRunReportsFailedFence(t *testing.T) {
	n := startThreeLAN(t).primary()
	n.data.mu.Lock()
	n.data.zombie = true
	n.data.mu.Unlock()
	n.cancel()
	err := <-n.done
	n.done <- nil // refill the channel, because node.stop also receives from it
	if err == nil {
		t.Error("Run returned nil")
	}
}

// TestAllRestart kills and restarts every node. No node may become primary before the last lease expires,
// and no acknowledged commit may be lost.
func TestAllRestart(t *testing.T) { virtualtest.Run(t, testAllRestart) }

func testAllRestart(t *testing.T) {
	w := startThreeLAN(t)
	w.primary()
	for _, n := range w.nodes {
		address := n.c.Address()
		n.configure = func(c *cluster.Config) { c.Listen = address }
		n.kill()
	}
	for _, n := range w.nodes {
		n.start()
	}
	w.checkAcked(w.primary())
}

// TestUnfencedTermEnds checks that the next primary waits for the lease to expire if the old primary fails to
// close its databases to writers.
func TestUnfencedTermEnds(t *testing.T) { virtualtest.Run(t, testUnfencedTermEnds) }

func testUnfencedTermEnds(t *testing.T) {
	w := startThreeLAN(t)
	old := w.primary()
	old.data.mu.Lock()
	old.data.zombie = true
	old.data.mu.Unlock()
	epoch := old.c.State().Primary.Epoch
	close(old.data.quit)
	testenv.Eventually(t, "another term", func() bool { return old.c.State().Primary.Epoch > epoch })
	old.data.mu.Lock()
	old.data.zombie, old.data.quit = false, make(chan struct{})
	old.data.mu.Unlock()
	w.checkAcked(w.primary())
}

// TestLeaseLost checks that a primary steps down when its lease renewals get no response, although it is still
// the Raft leader. Another node must take over.
func TestLeaseLost(t *testing.T) { virtualtest.Run(t, testLeaseLost) }

func testLeaseLost(t *testing.T) {
	w := startThreeLAN(t)
	old := w.primary()
	for _, n := range w.others(old) {
		n.c.Server.Handle("cluster.renew", func(ctx context.Context, _ string, _ []byte) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
	}
	testenv.Eventually(t, old.name+" is not primary any more", func() bool { return old.c.Role() != cluster.RolePrimary })
	// A lease needs grants from two of the three nodes. Both followers ignore lease requests, so the old
	// primary gets only its own grant. A follower gets its own grant and the old primary's, so it can take
	// over.
	next := w.primary()
	if next == old {
		t.Errorf("%s holds a lease without any promise but its own", old.name)
	}
	w.checkAcked(next)
}

// A primary that steps down normally passes Raft leadership to another node. In TestReelectedGoesOn, the
// primary loses leadership and wins it back before it has finished stepping down. It must then keep leadership
// and become primary again, in a new epoch.
func TestReelectedGoesOn(t *testing.T) { virtualtest.Run(t, testReelectedGoesOn) }

func testReelectedGoesOn(t *testing.T) {
	if os.Getenv("LSNODE_LONG") != "1" {
		t.Skip("it may take minutes until both were elected in turn: LSNODE_LONG=1")
	}
	w := startThree(t)
	old := w.primary()
	other, epoch := w.others(old)[0], old.c.State().Primary.Epoch
	closed := make(chan struct{})
	closes := sync.OnceFunc(func() { close(closed) })
	// The hook below blocks the primary at the end of its term. Unblock it even if the test fails, because a
	// blocked node cannot stop.
	defer closes()
	old.data.mu.Lock()
	old.data.onTermEnd = func() { <-closed }
	old.data.mu.Unlock()
	for _, next := range []*node{other, old} {
		testenv.Eventually(t, next.name+" leads", func() bool {
			for _, n := range w.others(next) { // Send the request from whichever other node is the Raft leader now.
				if n.c.Leader() == n.id {
					// Ignore the error: the node may be campaigning already.
					_ = n.c.Call(timeoutCtx(t), next.id, "cluster.campaign", struct{}{}, nil)
				}
			}
			return next.c.Leader() == next.id
		})
	}
	closes()
	testenv.Eventually(t, "another term", func() bool { return old.c.State().Primary.Epoch > epoch })
	if next := old.c.State().Primary.Node; next != old.id {
		t.Errorf("%s leads, and node %s is primary", old.name, next)
	}
	w.checkAcked(w.primary())
}

// TestBrokenNodeHandsOver checks that a broken node does not block a failover. The node is elected but cannot
// bring its databases up to date, so it must let another node become primary.
func TestBrokenNodeHandsOver(t *testing.T) { virtualtest.Run(t, testBrokenNodeHandsOver) }

func testBrokenNodeHandsOver(t *testing.T) {
	w := startThreeLAN(t)
	old := w.primary()
	broken := w.others(old)[0]
	broken.data.mu.Lock()
	broken.data.advanceErr = errors.New("disk full")
	broken.data.mu.Unlock()
	testenv.Eventually(t, broken.name+" tries to be primary", func() bool {
		_ = w.primary().c.Switchover(timeoutCtx(t), broken.name) // expected to fail
		broken.data.mu.Lock()
		defer broken.data.mu.Unlock()
		return broken.data.advanced > 0
	})
	next := w.primary()
	if next == broken {
		t.Errorf("%s is primary", broken.name)
	}
	next.kill()
	next = w.primary()
	if next == broken {
		t.Errorf("%s is primary", broken.name)
	}
	w.checkAcked(next)
}

// A new Raft leader must fetch any missing commits from a source node before it becomes primary.
// TestSourceLeads checks that the leader passes leadership to the source if the source refuses the fetch. Two
// of three nodes fail in this way. Most of their leadership transfers must go to the source.
func TestSourceLeads(t *testing.T) { virtualtest.Run(t, testSourceLeads) }

func testSourceLeads(t *testing.T) {
	w := startThreeLAN(t)
	// The test expects leadership to be transferred specifically to the source node. Make the last node the
	// source. A transfer without a target prefers the first nodes, so choosing one of them could let the test
	// pass by accident.
	source := w.nodes[len(w.nodes)-1]
	testenv.Eventually(t, "the last one is primary", func() bool {
		if now := w.primary(); now != source {
			_ = now.c.Switchover(timeoutCtx(t), source.name) // may fail until the target has caught up
		}
		return source.c.Role() == cluster.RolePrimary
	})
	var mu sync.Mutex
	var tried []*node // the nodes that tried to become primary, in order
	for _, n := range w.nodes {
		n.data.mu.Lock()
		n.data.onAdvance = func() { mu.Lock(); tried = append(tried, n); mu.Unlock() }
		if n != source {
			n.data.advanceErr = &cluster.SourceError{Node: source.c.Self(), Err: errors.New("it is not settled")}
		}
		n.data.mu.Unlock()
	}
	for range 3 {
		epoch := source.c.State().Primary.Epoch
		close(source.data.quit)
		testenv.Eventually(t, "its term has ended", func() bool { return source.c.Role() != cluster.RolePrimary })
		source.data.mu.Lock()
		source.data.quit = make(chan struct{})
		source.data.mu.Unlock()
		testenv.Eventually(t, "it is primary again", func() bool { return source.c.State().Primary.Epoch > epoch && source.c.Role() == cluster.RolePrimary })
	}
	mu.Lock()
	defer mu.Unlock()
	in, out := 0, 0
	for i, n := range tried[:len(tried)-1] {
		switch {
		case n == source:
		case tried[i+1] == source:
			in++
		default:
			out++
		}
	}
	t.Logf("of those who failed %d handed over to it, %d to each other", in, out)
	if in <= out {
		t.Error("the others go on failing in turn")
	}
}

func TestAbstainingNodeIsNotPrimary(t *testing.T) { virtualtest.Run(t, testAbstainingNodeIsNotPrimary) }

func testAbstainingNodeIsNotPrimary(t *testing.T) {
	w := startThreeLAN(t)
	old := w.primary()
	abstaining := w.others(old)[0]
	abstaining.data.mu.Lock()
	abstaining.data.noPromote = true
	abstaining.data.mu.Unlock()
	old.kill()
	next := w.primary()
	if next == abstaining {
		t.Errorf("%s is primary", abstaining.name)
	}
	testenv.Eventually(t, old.name+" is seen to be dead", func() bool { return !next.c.Alive(old.id) })
	w.checkAcked(next)
}

// TestPreferredButBroken checks that a high-priority node that cannot bring its databases up to date is
// tried at most four times before another node becomes primary.
func TestPreferredButBroken(t *testing.T) { virtualtest.Run(t, testPreferredButBroken) }

func testPreferredButBroken(t *testing.T) {
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	w.add("n2", nil).start(first.c.Address())
	w.add("n3", func(c *cluster.Config) { c.Priority = 9 }).start(first.c.Address())
	w.awaitVoters(3)
	broken := w.nodes[2]
	for w.primary() == broken {
		_ = broken.c.Switchover(timeoutCtx(t), "n1") // may fail until the target has caught up
	}
	broken.data.mu.Lock()
	broken.data.advanceErr = errors.New("disk full")
	broken.data.mu.Unlock()
	old := w.primary()
	epoch := old.c.State().Primary.Epoch
	close(old.data.quit) // resign; all three nodes keep running
	testenv.Eventually(t, "another node is primary", func() bool { return old.c.State().Primary.Epoch > epoch })
	old.data.mu.Lock()
	old.data.quit = make(chan struct{})
	old.data.mu.Unlock()
	broken.data.mu.Lock()
	defer broken.data.mu.Unlock()
	if broken.data.advanced > 4 {
		t.Errorf("it was tried %d times", broken.data.advanced)
	}
}

func TestPrimariesThatKeepResigningBackOff(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		p := w.primary()
		before := p.c.State().Epoch
		for _, n := range w.nodes {
			n.data.resigns.Store(true)
		}
		time.Sleep(time.Minute)
		if used := p.c.State().Epoch - before; used > 40 {
			t.Fatalf("%d epochs within a minute", used)
		}
		testenv.Eventually(t, "a node reports the reason", func() bool {
			return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.c.ElectionError() != nil })
		})
		for _, n := range w.nodes {
			n.data.resigns.Store(false)
		}
		w.checkAcked(w.primary())
	})
}

func TestPreferredPrimaryThatKeepsResigningIsReplaced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTestCluster(t)
		preferred := w.add("n1", func(c *cluster.Config) { c.Priority = 2 })
		bootstrapApp(w, preferred)
		for _, name := range []string{"n2", "n3"} {
			w.add(name, nil).start(preferred.c.Address())
		}
		w.awaitVoters(3)
		preferred.data.resigns.Store(true)
		time.Sleep(10 * time.Second)
		if p := w.currentPrimary(); p == nil || p == preferred {
			t.Errorf("no other node is primary in epoch %d", preferred.c.State().Epoch)
		}
	})
}
