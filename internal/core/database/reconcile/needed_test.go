package reconcile

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// search is the number of seeds to try when looking for a simulation that violates an invariant.
const search = 400_000

// Each safety rule in this test's table is necessary: with the rule disabled, some simulation must violate an
// invariant. The test first tries the seed listed for the rule. If that seed no longer causes a violation, or
// with -sim.all, the test searches for a seed that does and logs it.
func TestEachRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		found uint64 // first seed that produces a violation
		rules rules
	}{
		"what the cluster has not is kept before it is repaired":                          {2, rules{noKeep: true}},
		"the log's tail is kept before it is cut":                                         {2032, rules{cutAtOnce: true}},
		"a file without the mark is recorded as an application's before it gets the mark": {5, rules{noSuspect: true}},
		"that applications may write is recorded before they can":                         {473, rules{lateRecord: true}},
		"a primary looks whether the path leads to its file":                              {19, rules{trustPath: true}},
		"who is changing the place is waited for":                                         {49, rules{noWait: true}},
		"a closed file that the record doesn't name is kept":                              {166, rules{anyClosed: true}},
		"a file whose WAL is gone counts only if it had all of the log":                   {1242, rules{anyWhole: true}},
		"commits on top are an application's":                                             {25000, rules{anyCommits: true}},
		"a file in which a primary has seen what nobody had committed is another one":     {50812, rules{forgetOdd: true}},
		"the WAL continues only with the salts that the log knows":                        {2, rules{anySalt: true}},
		"... and the checksum of its last frame":                                          {31074, rules{anyFrame: true}},
		"... and if what was captured lies below it":                                      {100, rules{notBelow: true}},
		"byte 18 counts in the file itself":                                               {73395, rules{markInWAL: true}},
		"it is written there":                                                             {2, rules{markInWALAlone: true}},
		"a WAL that has the mark is taken away from a file that has not":                  {73395, rules{keepWAL: true}},
		"each WAL of a copy begins with the first page":                                   {277089, rules{bareWAL: true}},
		"what a former primary's file had alone is kept when it has lost its name":        {42, rules{dropNameless: true}},
		"... also if another node had it, and doesn't answer now":                         {773, rules{trustDead: true}},
		"who gives way, and the guard, close only a file that is recorded as open":        {6308, rules{closeAny: true}},
		"a file is repaired only while no application can write to it":                    {8435, rules{repairOpen: true}},
		"the WAL of a file that was replaced is taken away from the new one":              {3034, rules{staleWAL: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Needed(t, c.found, search, func(seed uint64) string { return randomSchedule(seed, &c.rules, nil).violation })
		})
	}
}

// Some rules for repairing a database file are not needed for safety, but make bad outcomes rarer. Examples of
// such outcomes are lost commits and unnecessary copies of the file. Disabling any one of these rules must make
// its outcome more frequent in the simulation.
func TestEachRuleHelps(t *testing.T) {
	testenv.Extended(t, "simulates thousands of schedules for each rule")
	tried := func(r rules) (total counts) {
		for seed := range uint64(4000) {
			total.add(randomSchedule(seed, &r, nil).counts)
		}
		return total
	}
	all := tried(rules{})
	for name, c := range map[string]struct {
		rules rules
		count func(counts) int
	}{
		"an earlier state of the log is told from another database": {rules{noEarlier: true}, func(c counts) int { return c.needless }},
		"the place of a copy is held":                               {rules{noHold: true}, func(c counts) int { return c.off }},
		"commits on top are captured by who is elected again":       {rules{captureNothing: true}, func(c counts) int { return c.lost }},
		"a file that proves nothing is taken if nobody has another": {rules{noLast: true}, func(c counts) int { return c.lost }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if without := tried(c.rules); c.count(without) <= c.count(all) {
				t.Errorf("it is no worse without the rule: %+v, with it %+v", without, all)
			}
		})
	}
}
