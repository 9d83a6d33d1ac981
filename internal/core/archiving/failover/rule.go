package failover

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// A host that was tried is skipped for firstWait. That time doubles with each of its attempts within the last
// attemptMemory, up to longestWait.
const (
	firstWait     = 5 * time.Minute
	longestWait   = 2 * time.Hour
	attemptMemory = 24 * time.Hour
)

// An attempt records that a host took part in an archive failover.
type attempt struct {
	node string
	at   time.Time
}

// recorded returns the attempts in the cluster's history, which every primary shares. The successor counts too, because
// it may have returned the role for another reason, such as a failing hook.
func recorded(history []state.Failover) (all []attempt) {
	for _, f := range history {
		if f.Cause == state.CauseArchive {
			all = append(all, attempt{f.Was, f.Promoted}, attempt{f.Node, f.Promoted})
		}
	}
	return all
}

// recent returns the attempts that still count. One far in the future was recorded with a wrong clock.
func recent(attempts []attempt, now time.Time) []attempt {
	return slices.DeleteFunc(slices.Clone(attempts), func(a attempt) bool {
		return now.Sub(a.at) > attemptMemory || a.at.Sub(now) > longestWait
	})
}

// waitFor returns for how much longer a host is skipped, or 0.
func waitFor(node string, attempts []attempt, now time.Time) time.Duration {
	own := slices.DeleteFunc(recent(attempts, now), func(a attempt) bool { return a.node != node })
	if len(own) == 0 {
		return 0
	}
	last := slices.MaxFunc(own, func(a, b attempt) int { return a.at.Compare(b.at) })
	return max(backoff.Delay(firstWait, longestWait, len(own)-1)-now.Sub(last.at), 0)
}
