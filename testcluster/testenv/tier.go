package testenv

import (
	"os"
	"strings"
	"sync"
	"testing"
)

func ci() bool { return os.Getenv("LSNODE_CI") == "1" }

// Long reports whether the long tier is selected.
func Long() bool { return os.Getenv("LSNODE_LONG") == "1" }

// ByTier returns the value for the selected tier, typically a number of rounds.
func ByTier[T any](byDefault, extended, long T) T {
	switch {
	case Long():
		return long
	case ci():
		return extended
	}
	return byDefault
}

// Quick reports whether the default tier is selected.
func Quick() bool { return ByTier(true, false, false) }

// Extended skips the test in the default tier, unless it has called [Mission]. The reason explains why the test is slow.
func Extended(t testing.TB, reason string) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	if _, selected := missionTests.Load(test); Quick() && !selected {
		t.Skipf("%s: LSNODE_CI=1 or LSNODE_LONG=1 runs it", reason)
	}
}

// missionTests holds the names of the tests that have called [Mission].
var missionTests sync.Map

// Mission keeps a top-level test and its subtests in the default tier, although its fixture calls [Extended]. It marks
// the few tests that show lsnode's main uses with real processes. Call it first.
func Mission(t testing.TB) { missionTests.Store(t.Name(), true) }
