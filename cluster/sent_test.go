package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
)

// TestNoteSentAfterUpgrade checks that the progress of change data capture is stored in Raft only once every
// node is known to support it. An older node would exit on reading such an entry.
func TestNoteSentAfterUpgrade(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t)
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	second := w.add("n2", nil)
	second.start(first.c.Address())
	second.c.Server.Handle("cluster.sent", nil) // simulate an older version
	key := state.SentKey("crm", "app")
	note := func(place string) error {
		s := first.c.State()
		return first.c.NoteSent(timeoutCtx(t), state.Sent{Epoch: s.Primary.Epoch, Places: map[string]string{key: place}})
	}
	if err := note("a"); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), "node n2 runs an older lsnode") || first.c.State().Sent != nil {
		t.Fatalf("noted where n2 would stop: %v", err)
	}
	answers := func(err error) {
		second.c.Server.Handle("cluster.sent", func(context.Context, string, []byte) (any, error) { return struct{}{}, err })
	}
	answers(errors.New("it is busy"))
	if err := note("a"); err == nil || !strings.Contains(err.Error(), "lsnode remove n2") {
		t.Fatalf("noted while it isn't known what n2 runs: %v", err)
	}
	// Simulate upgrading n2, so that it passes the primary's version check.
	answers(nil)
	if err := note("a"); err != nil || first.c.State().Sent[key] != "a" {
		t.Fatalf("not noted: %v", err)
	}
	w.eventually("n2 knows it", func() bool { return second.c.State().Sent[key] == "a" })
}
