package cluster_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// With the third voter down, no election succeeds without the former primary. The referee checks that the election
// waits for the lease.
func TestUnfencedPrimaryVotesAfterItsLease(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		old := w.primary()
		epoch := old.c.State().Primary.Epoch
		w.others(old)[0].stop()
		old.data.mu.Lock()
		old.data.zombie = true
		old.data.mu.Unlock()
		old.endTerm()
		testenv.Eventually(t, "a new primary", func() bool { return old.c.State().Primary.Epoch > epoch })
		w.checkAcked(w.primary())
	})
}

// A successor does not wait for the lease of a primary that has handed over, so that lease must have ended for the
// guard too.
func TestLeaseEndsBeforeTheSuccessorIsPromoted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTestCluster(t)
		var deadline atomic.Int64
		old := w.add("n1", func(c *cluster.Config) {
			c.Lease = func(_ uint64, until time.Duration) { deadline.Store(int64(until)) }
		})
		bootstrapApp(w, old)
		for _, name := range []string{"n2", "n3"} {
			w.add(name, nil).start(old.c.Address())
		}
		w.awaitVoters(3)
		left := func() time.Duration { return time.Duration(deadline.Load()) - clock.Now() }
		if w.primary() != old || left() <= 0 {
			t.Fatal("n1 has no lease")
		}
		target := w.others(old)[0]
		target.data.mu.Lock()
		target.data.onAdvance = func() {
			if left := left(); left > 0 {
				t.Errorf("the former primary's lease lasts another %v", left)
			}
		}
		target.data.mu.Unlock()
		if err := old.c.Switchover(timeoutCtx(t), target.name); err != nil {
			t.Fatal(err)
		}
	})
}
