package cluster_test

import (
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestSwitchover requests switchovers on every node, with and without a target. No commit may be lost, even
// an unacknowledged one.
func TestSwitchover(t *testing.T) { virtualtest.Run(t, testSwitchover) }

func testSwitchover(t *testing.T) {
	w := startThree(t)
	for round := range 4 {
		old := w.primary()
		target := w.others(old)[round%2]
		asked := w.nodes[round%3]
		to := target.name
		if round == 3 {
			to = ""
		}
		began, before := time.Now(), len(asked.c.State().History)
		if err := asked.c.Switchover(timeoutCtx(t), to); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		t.Logf("round %d: %s to %s within %v", round, old.name, to, time.Since(began))
		// Look for the requested node among all primaries since the switchover. On a busy machine, a failover
		// may already have replaced it.
		history := asked.c.State().History
		if !slices.ContainsFunc(history[before:], func(r state.Term) bool { return r.Node != old.id && (to == "" || r.Node == target.id) }) {
			t.Errorf("round %d: terms are %v, want %q after %s", round, history, to, old.name)
		}
		next := w.primary()
		old.disk.mu.Lock()
		log := slices.Clone(old.disk.logs["app"])
		old.disk.mu.Unlock()
		next.disk.mu.Lock()
		for _, p := range log {
			if !slices.Contains(next.disk.logs["app"], p) {
				t.Errorf("round %d: %s has lost %s", round, next.name, p)
			}
		}
		next.disk.mu.Unlock()
	}
}

func TestSwitchoverIsRefused(t *testing.T) { virtualtest.Run(t, testSwitchoverIsRefused) }

func testSwitchoverIsRefused(t *testing.T) {
	w := newTestCluster(t)
	w.startThree()
	primary := w.primary()
	replica := w.add("replica", func(c *cluster.Config) { c.Nonvoter = true })
	replica.start(primary.c.Address())
	testenv.Eventually(t, "the replica is known", func() bool { _, ok := primary.c.State().Named("replica"); return ok })
	dead := w.others(primary)[0]
	dead.kill()
	testenv.Eventually(t, "it lacks something", func() bool { return !primary.data.CaughtUp(dead.id) })
	for to, want := range map[string]error{"nobody": cluster.ErrUnknownNode, "replica": cluster.ErrNotVoter, dead.name: cluster.ErrUnreachable} {
		if err := primary.c.Switchover(timeoutCtx(t), to); !errors.Is(err, want) {
			t.Errorf("switch over to %s: %v, want %v", to, err, want)
		}
	}
	if err := replica.c.Switchover(timeoutCtx(t), dead.name); !errors.Is(err, cluster.ErrUnreachable) {
		t.Errorf("asked elsewhere: %v", err)
	}
	if w.primary() != primary {
		t.Error("the primary has changed")
	}
}

// A switchover without a named target picks the node with the highest priority, skipping nodes that decline to
// be primary.
func TestSwitchoverPrefers(t *testing.T) { virtualtest.Run(t, testSwitchoverPrefers) }

func testSwitchoverPrefers(t *testing.T) {
	w := startThree(t)
	old := w.primary()
	wanted, abstaining := w.others(old)[0], w.others(old)[1]
	for _, n := range []*node{wanted, abstaining} {
		address := n.c.Address()
		n.configure = func(c *cluster.Config) { c.Listen, c.Priority = address, 5 }
		if n == abstaining {
			n.configure = func(c *cluster.Config) { c.Listen, c.Priority, c.NoPromote = address, 9, true }
		}
		n.kill()
		n.start()
		testenv.Eventually(t, n.name+" is known anew", func() bool { return old.c.State().Nodes[n.id].Priority > 0 })
	}
	abstaining.data.mu.Lock()
	abstaining.data.noPromote = true
	abstaining.data.mu.Unlock()
	primary := w.primary()
	if err := primary.c.Switchover(timeoutCtx(t), abstaining.name); !errors.Is(err, cluster.ErrInvalid) {
		t.Errorf("switch over to the one that abstains: %v", err)
	}
	if primary == wanted { // the preferred node may have taken over during the restarts
		return
	}
	testenv.Eventually(t, "it hands over, once those that were started again answer", func() bool {
		return primary.c.Switchover(timeoutCtx(t), "") == nil || w.primary() != primary
	})
	if next := w.primary(); next != wanted {
		t.Errorf("%s is primary, want %s", next.name, wanted.name)
	}
}

// A switchover without a target waits a limited time for the follower with the highest priority to catch up.
// That follower may only seem to lag, because a recently promoted primary may not have heard from it yet.
func TestSwitchoverAwaitsThePreferred(t *testing.T) {
	virtualtest.Run(t, testSwitchoverAwaitsThePreferred)
}

func testSwitchoverAwaitsThePreferred(t *testing.T) {
	w := newTestCluster(t)
	// A longer lease makes the switchover wait longer for the preferred follower, which gives that follower
	// enough time to catch up.
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	preferred := w.add("n2", func(c *cluster.Config) { c.Priority = 5 })
	preferred.start(first.c.Address())
	w.add("n3", nil).start(first.c.Address())
	w.awaitVoters(3)
	handOver := func(from *node, to string, late int) {
		t.Helper()
		from.data.mu.Lock()
		from.data.late = map[string]int{preferred.id: late}
		from.data.mu.Unlock()
		if err := from.c.Switchover(timeoutCtx(t), to); err != nil {
			t.Fatal(err)
		}
	}
	handOver(w.primary(), "", 20)
	if got := w.primary(); got != preferred {
		t.Errorf("%s takes over, and %s has a higher priority", got.name, preferred.name)
	}
	handOver(w.primary(), first.name, 0)
	handOver(w.primary(), "", math.MaxInt)
	if got := w.primary(); got == preferred {
		t.Errorf("%s takes over, and lacks something", got.name)
	}
}

func TestSoleVoterCantSwitchOver(t *testing.T) { virtualtest.Run(t, testSoleVoterCantSwitchOver) }

func testSoleVoterCantSwitchOver(t *testing.T) {
	_, n := startOne(t)
	if err := n.c.Switchover(timeoutCtx(t), ""); !errors.Is(err, cluster.ErrSoleVoter) {
		t.Errorf("switch over: %v", err)
	}
}

// Concurrent switchovers to the same node all succeed, although only one of them changes the primary.
func TestConcurrentSwitchoversToOneNode(t *testing.T) {
	virtualtest.Run(t, testConcurrentSwitchoversToOneNode)
}

func testConcurrentSwitchoversToOneNode(t *testing.T) {
	w := newTestCluster(t)
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	for _, name := range []string{"n2", "n3"} {
		w.add(name, nil).start(first.c.Address())
	}
	w.awaitVoters(3)
	target := w.nodes[1]
	if w.primary() == target {
		target = first
	}
	var requests sync.WaitGroup
	for _, n := range w.nodes {
		requests.Go(func() {
			if err := n.c.Switchover(virtualtest.Context(t), target.name); err != nil {
				t.Errorf("on %s: %v", n.name, err)
			} else if got := n.c.State().Primary.Node; got != target.id {
				t.Errorf("on %s: %s is primary", n.name, n.c.NameOf(got))
			}
		})
	}
	requests.Wait()
}
