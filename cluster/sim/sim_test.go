package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// schedules returns the seeds to simulate: the given number with LSNODE_CI=1, a quarter of it by default, and 250 times
// as many with -sim.all.
func schedules(t *testing.T, normal int) []uint64 {
	return simtest.Seeds(t, simtest.Counts{Default: normal / 4, Extended: normal, All: 250 * normal})
}

// search is the maximum number of seeds to simulate when looking for an invariant violation.
const search = 390_000

const length = 10 * time.Second

// TestNoViolation checks that no simulation run violates an invariant, and that the runs elect enough
// primaries and acknowledge enough commits to be meaningful.
func TestNoViolation(t *testing.T) {
	for _, c := range []struct {
		nodes   int
		changes bool
	}{{3, false}, {5, false}, {4, true}, {5, true}} {
		t.Run(fmt.Sprintf("%d nodes, changes of voters %v", c.nodes, c.changes), func(t *testing.T) {
			t.Parallel()
			var total counts
			seeds := schedules(t, 400)
			n, began := len(seeds), time.Now()
			for _, seed := range seeds {
				w := newWorld(seed, c.nodes, c.changes, rules{})
				if v := w.run(length); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
				total.add(w.counts)
			}
			t.Logf("%d schedules, %.0f/s: %+v", n, float64(n)/time.Since(began).Seconds(), total)
			if total.terms < n || total.acked < 10*n || c.changes && total.changed < n {
				t.Error("too little happens for this to mean anything")
			}
		})
	}
}

// TestEachRuleIsNeeded checks that the safety rules are necessary. Each case disables a rule and expects an
// invariant violation. A case first tries a seed known to show the violation. If that seed no longer works, or
// with -sim.all, it searches for a seed and logs it.
func TestEachRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   int
		changes bool
		found   uint64 // a seed known to show the invariant violation
		rules   rules
	}{
		"a renewal's answer is a promise":                {3, false, 3, rules{noHold: true}},
		"a restarted voter waits":                        {3, false, 2649, rules{noStartWait: true}},
		"a primary stops before the end":                 {3, false, 15, rules{noMargin: true}},
		"the lease counts from the sending":              {3, false, 40, rules{countFromReply: true}},
		"fenced is said when it is true":                 {3, false, 0, rules{fencedTooEarly: true}},
		"lower epochs than answered are refused":         {3, false, 10341, rules{acceptLower: true}},
		"a majority answers":                             {3, false, 0, rules{anyAnswer: true}},
		"the most advanced position counts":              {3, false, 1, rules{ownPosition: true}},
		"only durable positions are acknowledged":        {3, false, 315, rules{unsyncedAck: true}},
		"the primary's own fsync comes first":            {3, false, 1396, rules{unsyncedOwn: true}},
		"tails off the line don't compete":               {3, false, 1, rules{noCut: true}},
		"only the newest candidacy can be promoted":      {3, false, 11081, rules{anyCandidacy: true}},
		"no log is cut by an old history":                {3, false, 20, rules{unconfirmed: true}},
		"a sync counts the newest voters":                {5, true, 88, rules{syncStart: true}},
		"a lease counts the newest voters":               {5, true, 212, rules{leaseStart: true}},
		"a lease counts them at once":                    {5, true, 20803, rules{leaseLate: true}},
		"voters have what was acknowledged":              {5, true, 381, rules{anyVoter: true}},
		"a later leader's voters don't count":            {5, true, 94412, rules{laterVoters: true}},
		"a change is of the term that asked for it":      {5, true, 5584, rules{anyTerm: true}},
		"a change is of what it was checked against":     {5, true, 5124, rules{unguarded: true}},
		"the answered epoch is durable":                  {3, false, 54084, rules{forgetPromise: true}},
		"a witness is no copy":                           {3, false, 0, rules{witnessCounts: true}},
		"a witness comes once the others have caught up": {5, true, 352, rules{witnessAtOnce: true}},
		"a sync waits for a majority of copies":          {4, true, 77, rules{fewCopies: true}},
		// This case reproduces the lost commit in figure 8 of the Raft paper. Either of these rules alone
		// prevents the loss, so the case disables both:
		//   - A primary acknowledges only commits of its own epoch.
		//   - Elections ignore commits that an earlier failover discarded. The case's name calls the remaining
		//     commits "on the line".
		"only the epoch's own positions are counted, or only what is on the line competes": {3, false, 746, rules{olderEpochs: true, noLine: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Needed(t, c.found, search, func(seed uint64) string {
				w := newWorld(seed, c.nodes, c.changes, c.rules)
				if c.rules.witnessCounts || c.rules.witnessAtOnce || c.rules.fewCopies {
					w.witnesses = set(0).toggle(c.nodes - 1)
				}
				return w.run(length)
			})
		})
	}
}

// TestEitherSuffices checks that each of these two safety rules protects acknowledged commits without the
// other:
//   - A primary acknowledges only commits of its own epoch, as in Raft.
//   - A candidate ignores commits that an earlier failover discarded.
func TestEitherSuffices(t *testing.T) {
	for name, r := range map[string]rules{"line": {olderEpochs: true}, "epoch": {noLine: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, seed := range schedules(t, 300) {
				if v := newWorld(seed, 3, false, r).run(length); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
			}
		})
	}
}
