package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestElectionWaitsForReachableFormerPrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThreeLAN(t)
		old := w.primary()
		next, epoch := w.others(old)[0], old.c.State().Primary.Epoch
		time.Sleep(10 * time.Second) // outlasts the wait for nodes that start together
		old.data.slowSync.Store(true)
		if _, err := next.c.Raft.Campaign(t.Context()); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "a new primary", func() bool { return next.c.State().Primary.Epoch > epoch })
		failovers := next.c.State().Failovers
		if got := failovers[len(failovers)-1].Candidates; len(got) != 3 {
			t.Errorf("the election considered only %+v", got)
		}
	})
}

func TestOnlyAPrimaryAndAWitnessVouchForPresence(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, first, second, witness := startTwoWithWitness(t, cluster.TimingLAN())
		next := first.c.State().Primary.Epoch + 1
		if err := first.c.RequestLease(timeoutCtx(t), second.id, next); err != nil || second.c.PresentIn(next) {
			t.Errorf("a grant before the promotion counts as presence: %v", err)
		}
		for n, want := range map[*node]uint64{witness: 7, second: 0} {
			respond(n.c, "cluster.position", map[string]any{"sustained": 7}, nil)
			if got, err := first.c.RequestSustained(timeoutCtx(t), n.id); got != want || err != nil {
				t.Errorf("after the response of %s, epoch %d is sustained: %v", n.name, got, err)
			}
		}
	})
}
