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
	// noPeerCheck injects a bug. Hosts that return after "lsnode recover" ran elsewhere should learn of it from
	// the recovered host. With the bug, they skip that check and elect a primary of their own.
	noPeerCheck bool
	// noArchiveCheck injects a bug. Hosts that return after "lsnode recover" ran elsewhere should learn of it
	// from the archive. With the bug, they skip that check and elect a primary of their own.
	noArchiveCheck bool
	// epochDecides injects a bug. After "lsnode recover", the recovered host has the right to write to the
	// archive. With the bug, the removed hosts regain that right just by reaching a higher epoch.
	epochDecides bool
	// refusalStays injects a bug. If "lsnode recover" is run while the old cluster still works, the recovered
	// host may not write to the archive. That ban should end once the old hosts have joined the recovered host.
	// With the bug, it is permanent.
	refusalStays bool
	// ignoreLived injects a bug: a healthy cluster dissolves and joins a host on which "lsnode recover" was run
	// by mistake.
	ignoreLived bool
	// forgetMissed injects a bug: when "lsnode recover" is run a second time on a different host, it ignores
	// the epoch of the first run. The two resulting clusters can then use the same epochs.
	forgetMissed bool
}

// recoveryCounts counts events across simulation runs, so that the test can check that the risky situations
// really occur.
type recoveryCounts struct{ dropped, waited, unaware, yielded, refused, again int }

// TestDroppedHostsReturn checks that one cluster remains after "lsnode recover", and that this cluster owns the
// archive. One host is recovered, either while the others are down or by mistake while they still run. The
// others then return together, while the recovered host and the archive fail and come back at random.
func TestDroppedHostsReturn(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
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
		found uint64 // a seed known to show the invariant violation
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
