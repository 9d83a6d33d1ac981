// Package simtest selects the schedules of simulation tests, and helps them show that each safety rule is necessary.
package simtest

import "testing"

// The Needed function fails the test unless disabling a safety rule causes a violation for some seed. The
// callback simulates one seed without the rule, and returns the violation or "".
//
// The parameter "found" is a seed known to cause a violation, and is tried first. If it causes none, Needed
// tries the seeds in [0, search) and logs the first that does. The flag -sim.all skips the known seed.
func Needed(t *testing.T, found, search uint64, run func(seed uint64) (violation string)) {
	t.Helper()
	shown := func(seed uint64) bool {
		violation := run(seed)
		if violation != "" {
			t.Logf("seed %d: %s", seed, violation)
		}
		return violation != ""
	}
	if !*runAll && shown(found) {
		return
	}
	for seed := range search {
		if shown(seed) {
			if seed != found {
				t.Logf("seed %d is the one to note, not %d", seed, found)
			}
			return
		}
	}
	t.Errorf("no violation was found without the rule in %d schedules", search)
}
