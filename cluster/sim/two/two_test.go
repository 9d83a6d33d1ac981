package two

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// schedules returns the seeds to simulate: the given number with LSNODE_CI=1, a tenth of it by default, and 100 times
// as many with -sim.all.
func schedules(t *testing.T, normal int) []uint64 {
	return simtest.Seeds(t, simtest.Counts{Default: normal / 10, Extended: normal, All: 100 * normal})
}

// search is the maximum number of seeds to simulate when looking for an invariant violation.
const search = 40_000

// No simulation run violates an invariant, and writes resume once two of the three voters can communicate.
func TestNoViolation(t *testing.T) {
	var total counts
	seeds := schedules(t, 1500)
	n := len(seeds)
	for _, seed := range seeds {
		w := newWorld(seed, rules{})
		if v := w.run(); v != "" || w.stuck != "" {
			t.Fatalf("seed %d: %s%s", seed, v, w.stuck)
		}
		total.terms += w.counts.terms
		total.byBucket += w.counts.byBucket
		total.acked += w.counts.acked
		total.ackedByBucket += w.counts.ackedByBucket
		total.liftsStarted += w.counts.liftsStarted
		total.lifted += w.counts.lifted
	}
	t.Logf("%d schedules: %+v", n, total)
	if total.byBucket < n/4 || total.ackedByBucket < n || total.lifted == 0 {
		t.Error("too little happens for this to mean anything")
	}
}

// Disabling any one of the safety rules listed below makes some simulation run violate an invariant.
func TestEachRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		found uint64 // seed at which the search starts, known to cause a violation
		rules rules
	}{
		"writes are conditional":                                 {10, rules{noCAS: true}},
		"what is not confirmed does not count":                   {7, rules{countLost: true}},
		"nothing is answered that is not written":                {1, rules{localYes: true}},
		"nothing of a lower term is written":                     {180, rules{noTerm: true}},
		"it votes only for a log as new as its own":              {3, rules{noLogCheck: true}},
		"the other host's claim is waited for":                   {10, rules{noWait: true}},
		"a claim is struck from the lease before it is given up": {396, rules{countFreed: true}},
		"a sync counts what the record holds":                    {1209, rules{bareData: true}},
		"who is promoted takes up what it holds":                 {0, rules{forgetData: true}},
		"what it holds stays":                                    {9, rules{dropEarly: true}},
		"two of three answer":                                    {63, rules{anyOne: true}},
		"clocks run at the same rate within the margin":          {9989, rules{wildClocks: true}},
	} {
		t.Run(name, func(t *testing.T) {
			for i := range uint64(search) {
				seed := c.found + i
				if v := newWorld(seed, c.rules).run(); v != "" {
					t.Logf("seed %d: %s", seed, v)
					return
				}
			}
			t.Error("no violation was found without the rule")
		})
	}
}

// TestSecondLine checks that each safety rule listed below is only a second line of defense. Disabling just one
// of them must not cause a violation.
//
// For example, a primary's lease needs two grants, and one can be an entry in the object store. The primary
// should become read-only before erasing that entry. But the other grant comes from a host and expires quickly,
// so writes stop soon even without that rule.
func TestSecondLine(t *testing.T) {
	for name, r := range map[string]rules{
		"nobody's written time counts":                   {storeClock: true},
		"a claim is given up once databases are closed":  {openFreed: true},
		"a new candidacy waits for closed databases too": {askEarly: true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range schedules(t, 200) {
				if v := newWorld(seed, r).run(); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
			}
		})
	}
}
