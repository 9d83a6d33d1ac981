package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// splitByRecovery starts and stops a cluster of three voters. It then runs a quorum-loss recovery ("lsnode
// recover") on the last node, which makes that node the only member, and starts it. It returns the recovered
// node and the two nodes that the recovery excluded. Every node keeps its address.
func splitByRecovery(t *testing.T, change func(*cluster.Config)) (w *testCluster, recovered *node, old []*node) {
	t.Helper()
	w = newTestCluster(t)
	w.startThree()
	for _, n := range w.nodes {
		address := n.c.Address()
		n.configure = func(c *cluster.Config) {
			c.Listen, c.Timing = address, cluster.TimingLAN()
			if change != nil {
				change(c)
			}
		}
		n.stop()
	}
	recovered, old = w.nodes[2], w.nodes[:2]
	recovered.recover()
	w.referee = newReferee(t) // Forget the commits acknowledged so far, because a recovery may lose them.
	recovered.start()
	w.primary()
	return w, recovered, old
}

func (n *node) recover() {
	n.w.t.Helper()
	r, err := cluster.OpenRecovery(virtualtest.Context(n.w.t), n.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		n.w.t.Fatal(err)
	}
	if err := errors.Join(r.GoOnAlone(0), r.Close()); err != nil {
		n.w.t.Fatal(err)
	}
}

// rejoin brings back the nodes that a quorum-loss recovery excluded from the cluster. It waits until each of
// them has learned of its exclusion. It then restarts them so that they join the node on which the recovery
// ran, and waits for three voters.
func rejoin(w *testCluster, recovered *node, old []*node) {
	w.t.Helper()
	for _, n := range old {
		testenv.Eventually(w.t, n.name+" is dropped", func() bool { return errors.Is(n.c.Removal(), cluster.ErrDropped) })
	}
	for _, n := range old {
		n.stop()
		n.start(recovered.c.Address())
	}
	w.awaitVoters(3)
}

// neverPrimary fails the test if one of the given nodes has become primary since it was restarted. The slice of
// counts says how often each node had been primary before the restart.
func neverPrimary(t *testing.T, old []*node, before []int) {
	t.Helper()
	for i, n := range old {
		if n.log.Count(" role=primary ") > before[i] {
			t.Errorf("%s became primary although the cluster was recovered without it", n.name)
		}
	}
}

// startTogether starts the nodes. It returns how many times each had been primary up to this call, so that a
// test can detect later promotions.
func startTogether(old []*node) (terms []int) {
	for _, n := range old {
		terms = append(terms, n.log.Count(" role=primary "))
		n.start()
	}
	return terms
}

// Nodes that "lsnode recover" has removed must not elect their own primary, even if they are a quorum of the
// old cluster. The test runs that recovery on one of three nodes, and then starts the other two together. Both
// must join the recovered node.
//
// Finally, the test forces a failover and restarts the recovered node. That node's Raft snapshot predates the
// joins, so it still lists the new primary as removed. The recovered node must follow the new primary anyway.
func TestDroppedNodesReturnTogether(t *testing.T) { virtualtest.Run(t, testDroppedNodesReturnTogether) }

func testDroppedNodesReturnTogether(t *testing.T) {
	w, recovered, old := splitByRecovery(t, nil)
	terms := startTogether(old)
	rejoin(w, recovered, old)
	neverPrimary(t, old, terms)

	recovered.stop()
	primary := w.primary()
	recovered.start()
	testenv.Eventually(t, "the recovered node follows", func() bool {
		s, current := recovered.c.Current()
		return current && s.Primary.Epoch >= primary.c.State().Primary.Epoch && len(s.Dropped) == 0
	})
}

// Nodes must learn from the archive that "lsnode recover" has rebuilt the cluster without them, so that they do
// not elect a second primary. They must remember this even if they restart while the archive is unreachable.
//
// If one of them is then recovered as well, it must get a higher epoch than the first recovered node.
func TestDroppedNodesLearnFromArchive(t *testing.T) {
	virtualtest.Run(t, testDroppedNodesLearnFromArchive)
}

func testDroppedNodesLearnFromArchive(t *testing.T) {
	var archived atomic.Pointer[cluster.ArchivedRecovery] // nil: the archive is unreachable
	w, recovered, old := splitByRecovery(t, func(c *cluster.Config) {
		c.ArchivedRecovery = func(context.Context) (cluster.ArchivedRecovery, error) {
			if r := archived.Load(); r != nil {
				return *r, nil
			}
			return cluster.ArchivedRecovery{}, errors.New("unreachable")
		}
	})
	first := recovered.c.State().LastRecovery()
	recovered.stop()
	awaitCandidate := func() {
		const warning = "the cluster was recovered without this node"
		before := old[0].log.Count(warning) + old[1].log.Count(warning)
		terms := startTogether(old)
		testenv.Eventually(t, "a candidate waits or is promoted", func() bool {
			return old[0].log.Count(warning)+old[1].log.Count(warning) > before || w.currentPrimary() != nil
		})
		neverPrimary(t, old, terms)
		for _, n := range old {
			testenv.Eventually(t, n.name+" reports the recovery", n.c.MissedRecovery)
		}
		for _, n := range old {
			n.stop()
		}
	}
	archived.Store(&cluster.ArchivedRecovery{Recovery: first})
	awaitCandidate()
	archived.Store(nil)
	old[0].start()
	testenv.Eventually(t, "a node without a quorum reports the recovery", old[0].c.MissedRecovery)
	old[0].stop()
	awaitCandidate()

	old[0].recover()
	w.referee = newReferee(t)
	old[0].start()
	if second := w.primary().c.State().Recovered; !state.FromRecovery(second, first.Epoch) {
		t.Errorf("the second recovery has epoch %d, the first %d", second, first.Epoch)
	}
	if old[0].c.MissedRecovery() {
		t.Error("the recovered node reports a missed recovery")
	}
}

// Dropped nodes learn of the recovery although the recovered node has rotated the token and restarted. If that node
// is down when they return, their primary learns of it later.
func TestDroppedNodesReturnAfterRotation(t *testing.T) {
	t.Parallel()
	for name, reachable := range map[string]bool{"at the election": true, "as primary": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w, recovered, old := splitByRecovery(t, nil)
			all := w.nodes
			w.nodes = []*node{recovered}
			w.autoConfirmArchive()
			w.nodes = all
			if _, err := recovered.c.Keys.RotateToken(timeoutCtx(t), secure.Token{}, false); err != nil {
				t.Fatal(err)
			}
			at := recovered.c.State().RecoveredAt
			recovered.stop()
			w.checkTokenNotStored(recovered, w.token)
			recovered.referee = newReferee(t)
			if reachable {
				recovered.start()
			} else { // an earlier primary would count as one that never stopped
				testenv.Eventually(t, "the allowance for clock skew has passed", func() bool { return time.Since(at) > state.ClocksDiffer })
			}
			w.referee = newReferee(t)
			terms := startTogether(old)
			if !reachable {
				w.primary()
				recovered.start()
			}
			testenv.Eventually(t, "a node of the old cluster is dropped", func() bool {
				if reachable {
					neverPrimary(t, old, terms)
				}
				return t.Failed() || errors.Is(errors.Join(old[0].c.Removal(), old[1].c.Removal()), cluster.ErrDropped)
			})
		})
	}
}
