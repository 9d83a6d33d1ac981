package sim

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lifeRules selects safety rules to disable in the simulation of several clusters that share one archive. The
// rules keep an old cluster from interfering with a new one that was bootstrapped from the archive. Each true
// field injects one bug.
type lifeRules struct {
	// noFloor injects a bug: an old cluster can keep writing to the archive after a new cluster was
	// bootstrapped from it. Normally the new cluster stores a minimum epoch in the archive, which excludes the
	// old cluster's lower epochs.
	noFloor bool
	// If a cluster is replaced by one restored from its archive, both may try to write to that archive. The
	// replacement must always win. This flag injects a bug: the cluster with the higher current epoch wins
	// instead.
	newest bool
	// sameEpochs injects a bug: two clusters that were recovered or restored independently can use the same
	// epoch numbers, which makes their commits ambiguous. Normally each cluster mixes a hash of a node ID into
	// its starting epoch. The bug omits that ID.
	sameEpochs bool
	// A cluster proves that it owns the archive with a secret key. anyProof injects a bug: a former owner can
	// still replace that key.
	anyProof bool
}

type lifeCounts struct{ begun, outlived, living, overtaken, failovers, recovered, joined, seeded, rotated int }

func (c *lifeCounts) add(d lifeCounts) {
	c.begun += d.begun
	c.outlived += d.outlived
	c.living += d.living
	c.overtaken += d.overtaken
	c.failovers += d.failovers
	c.recovered += d.recovered
	c.joined += d.joined
	c.seeded += d.seeded
	c.rotated += d.rotated
}

// TestOneArchiveOneLife checks that only the newest of several clusters can own their shared archive. It
// repeatedly restores a new cluster from the archive while the earlier ones keep running unnoticed.
//
// Meanwhile the clusters fail over, add members, rotate tokens and undergo "lsnode recover". A restore must
// yield an unbroken chain of commits, and no failover may lose an acknowledged commit.
func TestOneArchiveOneLife(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	var total lifeCounts
	seeds := schedules(t, 200)
	n := len(seeds)
	for _, seed := range seeds {
		a := newArchiveWorld(t.Context(), seed, lifeRules{})
		if v := a.run(); v != "" {
			t.Fatalf("seed %d: %s\n%s", seed, v, strings.Join(a.trace, "\n"))
		}
		total.add(a.counts)
	}
	t.Logf("%d schedules: %+v", n, total)
	if total.begun < n || total.outlived < n || total.living < n || total.failovers < n || total.recovered < n || total.seeded < n || total.rotated < n {
		t.Error("too little happens for this to mean anything")
	}
}

// TestEachLifeRuleIsNeeded disables each safety rule in lifeRules in turn and expects an invariant
// violation.
func TestEachLifeRuleIsNeeded(t *testing.T) {
	for name, r := range map[string]lifeRules{
		"the archive has a floor":              {noFloor: true},
		"a recovery is no beginning":           {newest: true},
		"no two lives have the same epochs":    {sameEpochs: true},
		"a former life leaves the proof alone": {anyProof: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, seed := range schedules(t, 400) {
				if v := newArchiveWorld(t.Context(), seed, r).run(); v != "" {
					t.Logf("seed %d: %s", seed, v)
					return
				}
			}
			t.Error("no violation was found without the rule")
		})
	}
}
