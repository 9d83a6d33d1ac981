package cluster_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// downgrade makes a running non-voter behave like a released binary of the given level, until its next start. The
// node loses the newer RPC methods, and greets the other nodes without a level.
func (n *node) downgrade(level feature.Level) {
	n.w.t.Helper()
	testenv.Eventually(n.w.t, n.name+" has announced itself", func() bool { _, ok := n.c.Current(); return ok })
	for method, since := range map[string]feature.Level{"cluster.features": feature.Reported,
		"cluster.timing": feature.Timing, "cluster.sent": feature.Sinks, "cluster.tasks": feature.Tasks} {
		if since > level {
			n.c.Server.Handle(method, nil)
		}
	}
	for _, other := range n.w.others(n) {
		greeting := map[string]any{"node": state.Node{ID: n.id}}
		if err := n.c.Call(timeoutCtx(n.w.t), other.id, "cluster.greet", greeting, nil); err != nil {
			n.w.t.Fatal(err)
		}
		testenv.Eventually(n.w.t, other.name+" knows the level of "+n.name, func() bool { return other.c.FeatureLevel(n.id) == level })
	}
}

func TestFeatureLevelOutlivesMember(t *testing.T) { virtualtest.Run(t, testFeatureLevelOutlivesMember) }

func testFeatureLevelOutlivesMember(t *testing.T) {
	w, first := startOne(t)
	first.pinAddress()
	replica := func(name string) *node {
		n := w.add(name, func(c *cluster.Config) { c.Nonvoter = true })
		n.start(first.c.Address())
		return n
	}
	dead, old := replica("dead"), replica("old")
	dead.kill()
	old.downgrade(feature.Timing)
	old.kill()
	first.kill()
	first.start()
	w.primary()
	later := replica("later")
	testenv.Eventually(t, "the later member knows the levels", func() bool {
		return later.c.FeatureLevel(dead.id) == feature.Current && len(later.c.State().Nodes) == 4
	})
	for _, n := range []*node{first, later} {
		if err := n.c.AllSupport(timeoutCtx(t), feature.Timing); err != nil {
			t.Errorf("%s: dead members with a sufficient level block: %v", n.name, err)
		}
		err := n.c.AllSupport(timeoutCtx(t), feature.Reported)
		if !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "node old ") || strings.Contains(err.Error(), "dead") {
			t.Errorf("%s: got %v, want an error that names only the downgraded member", n.name, err)
		}
	}

	old.start() // upgrade
	recordsOnly, cancel := context.WithCancel(virtualtest.Context(t))
	cancel()
	testenv.Eventually(t, "the upgrade is known", func() bool { return later.c.AllSupport(recordsOnly, feature.Reported) == nil })

	old.kill()
	later.kill()
	first.kill()
	if err := os.WriteFile(filepath.Join(first.dir, "features.json"), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	first.start()
	w.primary()
	err := first.c.AllSupport(timeoutCtx(t), feature.Timing)
	if !errors.Is(err, cluster.ErrUnreachable) || !strings.Contains(err.Error(), "lsnode remove dead") {
		t.Errorf("got %v, want an error for members of unknown level", err)
	}
}
