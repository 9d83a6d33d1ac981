package cluster_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

func (n *node) setFull(full bool) {
	n.data.mu.Lock()
	defer n.data.mu.Unlock()
	n.data.full = full
}

// withFullFavourite starts n1 as primary, n2 with the highest priority and a full disk, and n3.
func withFullFavourite(w *testCluster) (n1, n2, n3 *node) {
	n1, n2, n3 = w.add("n1", nil), w.add("n2", func(c *cluster.Config) { c.Priority = 9 }), w.add("n3", nil)
	bootstrapApp(w, n1)
	n2.start(n1.c.Address())
	n2.setFull(true)
	n3.start(n1.c.Address())
	w.awaitVoters(3)
	return n1, n2, n3
}

// neverPrimary fails the test if the node has ever been primary.
func (w *testCluster) neverPrimary(n *node) {
	w.t.Helper()
	if history := w.primary().c.State().History; slices.ContainsFunc(history, func(r state.Term) bool { return r.Node == n.id }) {
		w.t.Fatalf("%s was promoted with a full disk: %v", n.name, history)
	}
}

func TestSwitchoverAvoidsFullDisks(t *testing.T) { virtualtest.Run(t, testSwitchoverAvoidsFullDisks) }

func testSwitchoverAvoidsFullDisks(t *testing.T) {
	w := newTestCluster(t)
	_, full, _ := withFullFavourite(w)
	refused := func(to string) {
		t.Helper()
		if err := full.c.Switchover(timeoutCtx(t), to); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "is full") {
			t.Fatalf("switch over to %q: %v", to, err)
		}
	}
	refused(full.name)
	if err := full.c.Switchover(timeoutCtx(t), ""); err != nil {
		t.Fatal(err)
	}
	if err := w.primary().c.StepDown(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	w.neverPrimary(full)

	// Fill the disks of all followers. An ordinary switchover must now be refused. A primary that is shutting
	// down calls StepDown instead, which must hand over regardless.
	old := w.primary()
	for _, n := range w.others(old) {
		n.setFull(true)
	}
	refused("")
	if err := old.c.StepDown(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	if w.primary() == old {
		t.Error("the stopping primary got its role back")
	}
}

func TestFailoverAvoidsFullDisks(t *testing.T) { virtualtest.Run(t, testFailoverAvoidsFullDisks) }

func testFailoverAvoidsFullDisks(t *testing.T) {
	w := newTestCluster(t)
	// A node does not repeat a handover that timed out, so a short stall must not end the first attempt.
	w.timing = cluster.TimingWAN()
	_, full, _ := withFullFavourite(w)
	w.primary().kill()
	w.neverPrimary(full)
}
