// Package simtest helps simulation tests show that each safety rule is necessary.
package simtest

import (
	"os"
	"testing"
)

// Needed checks that a safety rule is necessary: it fails the test unless some seed causes a violation. The run
// function simulates one seed with the rule disabled, and returns the violation or "".
//
// The found argument is a seed known to cause a violation, and is tried first. If it causes none, Needed tries
// the seeds 0 to search-1 and logs the first that causes one. With LSNODE_LONG=1, Needed starts directly with
// that search.
func Needed(t *testing.T, found, search uint64, run func(seed uint64) (violation string)) {
	t.Helper()
	shown := func(seed uint64) bool {
		violation := run(seed)
		if violation != "" {
			t.Logf("seed %d: %s", seed, violation)
		}
		return violation != ""
	}
	if os.Getenv("LSNODE_LONG") != "1" && shown(found) {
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
