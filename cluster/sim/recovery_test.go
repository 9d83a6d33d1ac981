package sim

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
)

// recoveryRules lists the safety rules that apply after "lsnode recover" has made one host the only member.
// They keep the removed hosts from replacing the recovered cluster when they return. Each true field
// disables one rule.
type recoveryRules struct {
	noPeerCheck    bool // a candidate does not learn of a recovery from the recovered node
	noArchiveCheck bool // a candidate does not learn of a recovery from the archive
	// the old and the recovered cluster compete for the archive by epoch alone: the higher one always wins
	epochDecides bool
	// a recovered cluster that the archive once refused can never claim it, even after all other hosts have
	// joined
	refusalStays bool
	ignoreLived  bool // the old cluster yields to a recovered host even if it kept running and had a primary throughout
	forgetMissed bool // a second recovery may reuse the epochs of a first one that it knows only from the archive
}

// recoveryCounts counts events across simulation runs, so that the test can check that the risky situations
// really occur.
type recoveryCounts struct{ dropped, waited, unaware, yielded, refused, again int }

// TestDroppedHostsReturn runs "lsnode recover" on one host, either while the others are down or by mistake
// while they still run. The others then return together, while the recovered host and the archive fail and
// come back at random. Exactly one cluster must remain, and it must own the archive.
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

// TestEachRecoveryRuleIsNeeded disables each safety rule in recoveryRules in turn and expects an invariant
// violation.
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
