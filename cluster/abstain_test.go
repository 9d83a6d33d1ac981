package cluster_test

import (
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func (n *node) setNoPromote(declines bool) {
	n.data.mu.Lock()
	defer n.data.mu.Unlock()
	n.data.noPromote = declines
}

func TestSurvivorsThatDeclineHoldNoElections(t *testing.T) {
	virtualtest.Run(t, testSurvivorsThatDeclineHoldNoElections)
}

func testSurvivorsThatDeclineHoldNoElections(t *testing.T) {
	w := startThreeLAN(t)
	lost := w.primary()
	survivors := w.others(lost)
	for _, n := range survivors {
		n.setNoPromote(true)
	}
	lost.kill()
	var leader *node
	testenv.Eventually(t, "a leader that waits", func() bool {
		for _, n := range survivors {
			if n.c.Raft.IsLeader() && n.log.Contains("no reachable voter may be primary") {
				leader = n
			}
		}
		return leader != nil
	})
	other, epoch := w.others(leader)[0], leader.c.State().Epoch
	other.setNoPromote(false)
	if got := w.primary(); got != other || got.c.State().Primary.Epoch > epoch+2 {
		t.Errorf("%s is primary in epoch %d, want %s right after epoch %d", got.name, got.c.State().Primary.Epoch, other.name, epoch)
	}
}

// A candidate tells the voters that its epoch is fenced before it hands over to a preferred node. If that node
// fails, the candidate must not be promoted in that epoch, because no voter would grant the lease.
func TestFailedHandOverStartsNewEpoch(t *testing.T) {
	virtualtest.Run(t, testFailedHandOverStartsNewEpoch)
}

func testFailedHandOverStartsNewEpoch(t *testing.T) {
	w := startThreeLAN(t)
	preferred := w.others(w.primary())[0]
	rest := w.others(preferred)
	for _, n := range rest {
		n.setFull(true)
	}
	// The preferred node still reports its positions, but cannot take over.
	if err := preferred.c.Raft.Close(); err != nil {
		t.Fatal(err)
	}
	handedOver := func(detail string) bool {
		return rest[0].log.Contains("hand over candidacy", detail) || rest[1].log.Contains("hand over candidacy", detail)
	}
	for try := 0; !handedOver("error="); try++ { // a candidate ignores the node if it responds late
		if try == 20 {
			t.Fatal("no candidate has handed over to the preferred node")
		}
		old := w.primary()
		epoch := old.c.State().Primary.Epoch
		_ = old.c.GoBeyond(timeoutCtx(t), epoch) // ends the term, and always returns an error
		testenv.Eventually(t, "a new term", func() bool { return old.c.State().Primary.Epoch > epoch })
	}
	for _, term := range w.primary().c.State().History {
		if handedOver(fmt.Sprintf("epoch=%d ", term.Epoch)) {
			t.Errorf("a node was promoted in epoch %d, which it had fenced", term.Epoch)
		}
	}
}
