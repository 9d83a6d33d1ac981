package sim

import (
	"strings"
	"testing"
)

// lifeRules lists the rules that keep apart the clusters that were bootstrapped from one archive. Each true
// field disables one.
type lifeRules struct {
	noFloor    bool // the ownership check does not distinguish an old cluster from its successor
	newest     bool // a cluster claims the archive with its current epoch instead of the epoch in which it began
	sameEpochs bool // nodes that recover or restore from the same epoch get the same new epochs
	anyProof   bool // a cluster that a newer one has replaced may still change the archive's ownership key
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

// TestOneArchiveOneLife repeatedly bootstraps a cluster from its archive while the earlier clusters keep
// running unnoticed. They fail over, are recovered, seed new members from the archive and rotate their
// tokens. Only the newest cluster may own the archive, a restore must yield a single timeline, and no
// cluster may lose an acknowledged commit in a failover.
func TestOneArchiveOneLife(t *testing.T) {
	t.Parallel()
	var total lifeCounts
	n := schedules(200)
	for seed := range uint64(n) {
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
			for seed := range uint64(schedules(400)) {
				if v := newArchiveWorld(t.Context(), seed, r).run(); v != "" {
					t.Logf("seed %d: %s", seed, v)
					return
				}
			}
			t.Error("no violation was found without the rule")
		})
	}
}
