package sim

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recoveryRules selects bugs to inject into the simulation of "lsnode recover", which makes one host the only
// member. Each true field disables one safety rule. The rules keep the removed hosts from returning as a rival
// cluster, with its own primary.
type recoveryRules struct {
	// noPeerCheck injects a bug: hosts that come back from an outage do not ask their peers whether "lsnode
	// recover" has removed them. They may then elect a second primary.
	noPeerCheck bool
	// noArchiveCheck injects a bug. Hosts that return after "lsnode recover" ran elsewhere should learn of it
	// from the archive. With the bug, they skip that check and elect a primary of their own.
	noArchiveCheck bool
	// "lsnode recover" builds a new cluster from one host and removes the others. The removed hosts must lose
	// write access to the archive. epochDecides injects a bug: they regain access just by reaching a higher
	// epoch than the new cluster.
	epochDecides bool
	// "lsnode recover" builds a new cluster from one host. If the original cluster is still working, the
	// archive rejects the new cluster's writes until the original hosts have joined the new cluster.
	// refusalStays injects a bug: the rejection never ends.
	refusalStays bool
	// "lsnode recover" rebuilds a failed cluster from one host and removes the others. If the cluster never
	// stopped working, those other hosts should ignore their removal as a mistake. ignoreLived injects a bug:
	// they accept the removal anyway.
	ignoreLived bool
	// "lsnode recover" must choose an epoch above that of any known earlier recovery on another host.
	// forgetMissed injects a bug by ignoring the earlier recovery. The two recovered clusters can then use the
	// same epochs.
	forgetMissed bool
}

// recoveryCounts counts events across simulation runs, so that the test can check that the risky situations
// really occur.
type recoveryCounts struct{ dropped, waited, unaware, yielded, refused, again int }

// TestDroppedHostsReturn runs "lsnode recover" on one host, which removes the other hosts from its cluster. The
// others are either down or still working. They later return together, while the recovered host and the archive
// fail at random.
//
// In the end, a single cluster must remain, and it must own the archive.
func TestDroppedHostsReturn(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	var total recoveryCounts
	seeds := schedules(t, 200)
	n := len(seeds)
	for _, seed := range seeds {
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
