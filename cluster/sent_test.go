package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
)

// NoteSent writes a kind of Raft entry that would make a node of an older version exit. In a two-node cluster,
// the call must fail while the follower runs such a version or its version is unknown. Once the follower is
// upgraded, the call must succeed and the entry must reach the follower.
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
	// Simulate upgrading n2: it now confirms that it understands the new kind of Raft entry.
	answers(nil)
	if err := note("a"); err != nil || first.c.State().Sent[key] != "a" {
		t.Fatalf("not noted: %v", err)
	}
	w.eventually("n2 knows it", func() bool { return second.c.State().Sent[key] == "a" })
}
