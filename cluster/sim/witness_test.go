package sim

import (
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
)

// witness reports whether this node is a witness, which votes but stores no databases.
func (n *node) witness() bool { return n.w.witnesses.has(n.i) }

// enoughReplicas reports whether a position may be acknowledged, given the set of nodes on which it is
// durable.
func (w *world) enoughReplicas(have, voters set) bool {
	if w.rules.fewCopies {
		return w.mayVote(have, voters)
	}
	if w.rules.witnessCounts {
		have |= w.witnesses
	}
	return have.majority(voters)
}

// mayVote reports whether the given set of voters is safe to use. Every quorum of that set must include a host
// that has all acknowledged commits. The caughtUp argument is the set of nodes that have those commits.
func (w *world) mayVote(caughtUp, voters set) bool {
	// Leave out the tie-breaking voter that two-host clusters keep in the archive. That voter cannot form a
	// quorum without a host. So if the hosts have all acknowledged commits, every quorum has them too.
	voters &^= w.archiveNode
	return (caughtUp & voters).size() >= state.Caught(voters.size(), (w.witnesses&voters).size())
}

// TestNoViolationWithWitness checks that clusters of various sizes with a witness make progress and lose no
// acknowledged commit.
func TestNoViolationWithWitness(t *testing.T) {
	for _, c := range []struct {
		nodes   int
		changes bool
	}{{3, false}, {4, false}, {4, true}, {5, true}} {
		t.Run(fmt.Sprintf("%d nodes, changes of voters %v", c.nodes, c.changes), func(t *testing.T) {
			t.Parallel()
			var total counts
			seeds := schedules(t, 400)
			n := len(seeds)
			for _, seed := range seeds {
				w := newWorld(seed, c.nodes, c.changes, rules{})
				w.witnesses = set(0).toggle(c.nodes - 1)
				if v := w.run(length); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
				total.add(w.counts)
			}
			t.Logf("%d schedules: %+v", n, total)
			if total.terms < n/2 || total.acked < 3*n || c.changes && total.changed < n/2 {
				t.Error("too little happens for this to mean anything")
			}
		})
	}
}
