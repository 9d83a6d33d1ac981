package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// In a cluster with --timing wan, a new member with --timing lan is rejected. A new member with automatic
// timing adopts wan and keeps it across a restart.
func TestJoinFixedTiming(t *testing.T) { virtualtest.Run(t, testJoinFixedTiming) }

func testJoinFixedTiming(t *testing.T) {
	w := newTestCluster(t)
	w.timing = cluster.TimingWAN()
	lan := func(c *cluster.Config) { c.Timing = cluster.TimingLAN() }
	first, second := w.add("n1", nil), w.add("n2", nil)
	bootstrapApp(w, first)
	second.start(first.c.Address())

	err := w.add("n2", lan).tryStart(first.c.Address())
	if !errors.Is(err, member.ErrInvalid) || !strings.Contains(err.Error(), "join without --timing") {
		t.Fatalf("joining with a shorter lease: %v", err)
	}
	if n := len(first.c.State().Nodes); n != 2 {
		t.Fatalf("the cluster has %d members after the rejection", n)
	}

	auto := w.add("n3", func(c *cluster.Config) { c.Timing = member.TimingAuto() })
	auto.start(second.c.Address())
	w.awaitVoters(3)
	testenv.Eventually(t, "n3 has recorded the longer lease", func() bool {
		text, _ := os.ReadFile(filepath.Join(auto.dir, "promise.json")) // ignore the error: the file may not exist yet
		return strings.Contains(string(text), `"lease":4000000000`)
	})

	for _, n := range []*node{first, second, auto} {
		n.stop()
	}
	auto.start()
	if got := auto.c.Timing().Level(); got != lease.LevelWAN {
		t.Errorf("restarted alone, n3 has timing %v", got)
	}
}

// A member may restart with a shorter lease than the cluster's, as happens when --timing is changed on one
// node at a time.
func TestRestartWithShorterTiming(t *testing.T) { virtualtest.Run(t, testRestartWithShorterTiming) }

func testRestartWithShorterTiming(t *testing.T) {
	w := newTestCluster(t)
	w.timing = cluster.TimingWAN()
	w.startThree()
	n := w.others(w.primary())[0]
	n.stop()
	n.configure = func(c *cluster.Config) { c.Timing = cluster.TimingLAN() }
	n.start()
	testenv.Eventually(t, "the node has a role again", func() bool {
		return n.c.Role() == cluster.RoleFollower || n.c.Role() == cluster.RolePrimary
	})
}
