package cluster_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestNoteSentAfterUpgrade checks that the progress of change data capture is stored in Raft only once every
// node is known to support it. An older node would exit on reading such an entry.
func TestNoteSentAfterUpgrade(t *testing.T) { virtualtest.Run(t, testNoteSentAfterUpgrade) }

func testNoteSentAfterUpgrade(t *testing.T) {
	w := newTestCluster(t)
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	second := w.add("n2", nil)
	second.start(first.c.Address())
	second.downgrade(feature.Tasks)
	key := state.SentKey("crm", "app")
	note := func(place string) error {
		s := first.c.State()
		return first.c.NoteSent(timeoutCtx(t), state.Sent{Epoch: s.Primary.Epoch, Places: map[string]string{key: place}})
	}
	if err := note("a"); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "node n2 runs an older lsnode") || first.c.State().Sent != nil {
		t.Fatalf("noted where n2 would stop: %v", err)
	}
	second.kill()
	second.start() // upgrade
	testenv.Eventually(t, "n2 is upgraded", func() bool { return first.c.FeatureLevel(second.id) == feature.Current })
	if err := note("a"); err != nil || first.c.State().Sent[key] != "a" {
		t.Fatalf("not noted: %v", err)
	}
	testenv.Eventually(t, "n2 knows it", func() bool { return second.c.State().Sent[key] == "a" })
}
