package daemon

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// This test runs in real time, because the node's periods use the kernel's clock.
func TestFormerPrimaryConfirmsOnlyTheCommitsThatItHandedOver(t *testing.T) {
	testenv.Extended(t, "runs elections in real time")
	t.Parallel()
	w := newTrio(t)
	n := w.primary()
	other := w.others(n)[0]
	syncer := w.client(n).Syncer("app", time.Minute)
	defer syncer.Close()
	switchTo := func(target *trioNode) {
		testenv.Succeeds(t, "a switchover", func() error { return w.primary().node.Load().Switchover(t.Context(), target.cfg.Name) })
		target.waitFor("its term", func() bool { return w.primary() == target })
	}
	commit := func() context.Context {
		ctx := confirm.WithStart(t.Context(), time.Now())
		connectAndRun(t, n.path, "INSERT INTO t VALUES(1)")
		return ctx
	}
	want := func(ctx context.Context, what string, confirmed bool) {
		t.Helper()
		if _, err := syncer.Sync(ctx); (err == nil) != confirmed {
			t.Errorf("%s: Syncer.Sync() = %v, want confirmed = %t", what, err, confirmed)
		}
		bookmark, err := asRunning(n.testNode).Sync(ctx, "app")
		if (err == nil) != confirmed {
			t.Errorf("%s: Running.Sync() = %v, want confirmed = %t", what, err, confirmed)
		} else if confirmed {
			testenv.Must(t, asRunning(other.testNode).Wait(expiringIn(t, time.Minute), "app", bookmark))
		}
	}

	old := commit()
	term := n.node.Load().roles.Session()
	term.End(errors.New("ended by the test"))
	n.waitFor("the end of the term", func() bool { return n.node.Load().roles.Session() != term })
	want(old, "after a term without a handover", false)
	switchTo(n)
	want(old, "in the node's next term", false)
	recent := commit()
	switchTo(other)
	want(old, "after a failover and a switchover", false)
	want(recent, "a commit that was handed over", true)
	want(confirm.WithStart(t.Context(), time.Now()), "a commit that starts after the fence", false)
	want(t.Context(), "a plain sync", false)
	n.node.Load().handover.HandedOver.Store(false)
	want(recent, "if two nodes are no quorum", false)
}
