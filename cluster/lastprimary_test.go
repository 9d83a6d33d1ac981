package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/virtualtest"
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
