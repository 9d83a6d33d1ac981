package simtest

import (
	"flag"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

var runAll = flag.Bool("sim.all", false, "simulate all schedules, of which the long tier runs only a sample")

// sampleDivisor is the ratio of all schedules to the long tier's sample.
const sampleDivisor = 20

// Counts holds the number of schedules that a simulation runs.
type Counts struct {
	Default  int // in the default tier
	Extended int // with LSNODE_CI=1
	All      int // with -sim.all; the long tier runs a sample of them
}

// Seeds returns the seeds of the schedules to simulate. They start at 0, except that the long tier's sample starts at a random
// offset, which [testenv.Seed] determines.
func Seeds(t testing.TB, c Counts) []uint64 {
	t.Helper()
	first, n := uint64(0), testenv.ByTier(c.Default, c.Extended, c.All/sampleDivisor)
	switch {
	case *runAll:
		n = c.All
	case testenv.Long():
		first = testenv.Seed(t) % uint64(c.All-n+1)
	}
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}
