package daemon

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// The second voter has nothing to add to the log, which must not count as having reached the target.
func TestCandidateFailsIfAFetchedCommitCannotBeApplied(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		primary := w.primary()
		followers := w.others(primary)
		candidate, other := followers[0].node.Load(), followers[1].node.Load()
		before := candidate.shared.TXLog.Last("app")
		epoch := before.Epoch + 1
		candidate.shared.Gate.Promise(epoch) // The candidate misses the next commit.
		primary.stopMayFail = true           // It stops last, and may then have no quorum for that commit.
		dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(1)")
		primary.waitFor("the other follower has the commit", func() bool { return other.shared.TXLog.Last("app") != before })

		d := candidate.databases.Known("app")
		testenv.Must(t, d.Replica().Forget(t.Context()))
		target := promote.Target{
			Position: other.shared.TXLog.Last("app"),
			From:     []string{primary.node.Load().cluster.Self(), other.cluster.Self()},
		}
		err := candidate.fetchTarget(t.Context(), d, epoch, candidate.cluster.State().Timeline(), target, new(false))
		if !errors.Is(err, apply.ErrUnsettled) {
			t.Errorf("fetchTarget = %v, want %v", err, apply.ErrUnsettled)
		}
	})
}
