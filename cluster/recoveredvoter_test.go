package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/joining"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recoveredEpoch is an epoch that only "lsnode recover" reaches.
const recoveredEpoch = 5_000_000

// imitateRecovered keeps the node from becoming primary, and gives every candidate the same response.
func (n *node) imitateRecovered(response map[string]any) {
	n.data.mu.Lock()
	defer n.data.mu.Unlock()
	n.data.noPromote = true
	respond(n.c, "cluster.position", response, nil)
}

func TestCandidateLeavesIfAVoterReportsARecovery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		old := w.primary()
		candidate, voter := w.others(old)[0], w.others(old)[1]
		voter.imitateRecovered(map[string]any{"recovery": state.Recovery{Epoch: recoveredEpoch}})
		old.stop()
		if err := candidate.awaitEnd(); !errors.Is(err, cluster.ErrDropped) {
			t.Errorf("got error %v, want %v", err, cluster.ErrDropped)
		}
		neverPrimary(t, []*node{candidate}, []int{0})
	})
}

// A recovered voter of an older version reports only its epoch. After an outage, the other voters give it time to
// notify them. They never adopt its epoch, because their commits would supersede those of the recovered cluster.
func TestCandidateWaitsForAnOlderRecoveredVoterAndStaysBelowIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		w.others(w.primary())[0].imitateRecovered(map[string]any{"promised": recoveredEpoch})
		for _, a := range w.nodes {
			for _, b := range w.others(a) {
				w.net.Cut(a.host, b.host)
			}
		}
		time.Sleep(5 * state.ClocksDiffer)
		epoch := w.nodes[0].c.State().Epoch
		w.net.Heal()
		testenv.Eventually(t, "a candidacy", func() bool { return w.nodes[0].c.State().Epoch > epoch })
		time.Sleep(joining.NoticeTime / 2)
		if n := w.currentPrimary(); n != nil {
			t.Errorf("%s has become primary without waiting for a notice", n.name)
		}
		if got := w.primary().c.State().Epoch; got >= recoveredEpoch {
			t.Errorf("the primary has epoch %d", got)
		}
	})
}
