package sim

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// recoveryRules keep the hosts that a recovery dropped from replacing the recovered cluster. Each true field
// removes one rule.
type recoveryRules struct {
	noPeerCheck    bool // a candidate does not learn of a recovery from the recovered node
	noArchiveCheck bool // a candidate does not learn of a recovery from the archive
	epochDecides   bool // the side with the higher epoch may always claim the archive
	refusalStays   bool // the archive refuses a recovered cluster even after all other hosts have joined it
	ignoreLived    bool // a cluster gives way to a recovery even if it had a primary all the time
	forgetMissed   bool // a second recovery ignores the epoch of the first, which only the archive reported
}

// recoveryCounts show that the schedules reach the situations of interest.
type recoveryCounts struct{ dropped, waited, unaware, yielded, refused, again int }

// TestDroppedHostsReturn recovers one host, rightly or by mistake, and lets the others return together
// while the recovered host and the archive come and go. Exactly one cluster must remain, and it must own
// the archive.
func TestDroppedHostsReturn(t *testing.T) {
	t.Parallel()
	var total recoveryCounts
	n := schedules(200)
	for seed := range uint64(n) {
		s := newSplit(t.Context(), seed, recoveryRules{}, &total)
		if v := s.run(); v != "" {
			t.Fatalf("seed %d: %s\n%s", seed, v, strings.Join(s.trace, "\n"))
		}
	}
	t.Logf("%d schedules: %+v", n, total)
	if min(total.dropped, total.waited, total.unaware, total.yielded, total.refused, total.again) < n/100 {
		t.Error("the schedules miss a situation that they are meant to cover")
	}
}

// TestEachRecoveryRuleIsNeeded shows that the model finds a violation without any one of the rules.
func TestEachRecoveryRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		found uint64 // the first seed that shows the violation
		rules recoveryRules
	}{
		"the recovered node reports the recovery":       {2, recoveryRules{noPeerCheck: true}},
		"the archive reports the recovery":              {5, recoveryRules{noArchiveCheck: true}},
		"a high epoch does not take the archive":        {54, recoveryRules{epochDecides: true}},
		"a refusal ends when all hosts have joined":     {14, recoveryRules{refusalStays: true}},
		"a cluster that kept its primary stays":         {3, recoveryRules{ignoreLived: true}},
		"a second recovery starts above the missed one": {37, recoveryRules{forgetMissed: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Needed(t, c.found, 5000, func(seed uint64) string {
				return newSplit(t.Context(), seed, c.rules, new(recoveryCounts)).run()
			})
		})
	}
}
