package guard

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestLapses checks that a short pause of a node does not make its database read-only. It suspends a node for
// 40% to 100% of the lease duration, and logs how often the database stays writable. Only the 40% case must
// always succeed. The test is timing-sensitive, so it runs only with LSNODE_LONG=1.
func TestLapses(t *testing.T) {
	if os.Getenv("LSNODE_LONG") != "1" {
		t.Skip("it measures times")
	}
	const rounds = 8
	percents := []int{40, 60, 75, 85, 100}
	kept := map[int]*atomic.Int32{}
	t.Run("lapses", func(t *testing.T) {
		for _, percent := range percents {
			kept[percent] = new(atomic.Int32)
			for i := range rounds {
				t.Run(fmt.Sprintf("%d%%", percent), func(t *testing.T) {
					t.Parallel()
					// Vary the delay before the node is suspended, so that the subtests hit different points
					// between two lease renewals.
					if lapse(t, testTiming.Renewal*time.Duration(i)/rounds, testTiming.Lease*time.Duration(percent)/100) {
						kept[percent].Add(1)
					}
				})
			}
		}
	})
	for _, percent := range percents {
		t.Logf("stopped for %d%% of the lease: %d of %d times without the mark", percent, kept[percent].Load(), rounds)
	}
	if n := kept[percents[0]].Load(); n < rounds {
		t.Errorf("%d lapses of %d%% of the lease have closed databases", rounds-n, percents[0])
	}
}

// lapse tests whether a node survives a pause, and reports whether its database is still writable. It starts a
// node, sleeps for the duration "after", and then suspends the node for the duration "long".
func lapse(t *testing.T, after, long time.Duration) bool {
	s := newFixture(t, "")
	testenv.Eventually(s.t, "the guard has the database open", s.prepared)
	s.command("renew " + (testTiming.Lease - testTiming.Margin).String())
	time.Sleep(after)
	s.signal(syscall.SIGSTOP)
	time.Sleep(long)
	s.signal(syscall.SIGCONT)
	s.wantAlive()
	s.awaitPoll()
	if s.page.fenced() != 0 {
		return false
	}
	s.wantWritable("after a lapse")
	return true
}
