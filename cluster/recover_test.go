package cluster_test

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A quorum-loss recovery ("lsnode recover") that is run on one node by mistake does not harm the live majority.
// The majority continues, and the node rejoins it with its existing data directory. No commit that the majority
// acknowledged is lost.
func TestRecoveredBesideAMajority(t *testing.T) { virtualtest.Run(t, testRecoveredBesideAMajority) }

func testRecoveredBesideAMajority(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	alone := w.others(primary)[0]
	alone.kill()
	r, err := cluster.OpenRecovery(virtualtest.Context(t), alone.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.GoOnAlone(0), r.Close()); err != nil {
		t.Fatal(err)
	}
	// The shared referee fails the test if two nodes write at once. The recovered node will briefly be primary
	// of a separate cluster, so give that node its own referee.
	alone.referee = newReferee(t)
	alone.start()
	testenv.Eventually(t, "it hears of the others", func() bool {
		select {
		case err := <-alone.done:
			alone.done <- err
			return errors.Is(err, cluster.ErrDropped)
		default:
			return false
		}
	})
	alone.stop()
	alone.referee = nil
	alone.start(primary.c.Address())
	testenv.Eventually(t, "it votes again, with the others", func() bool {
		s := alone.c.State()
		return len(alone.c.Voters()) == 3 && len(s.Nodes) == 3 && s.Recovered == 0 && alone.c.Role() != cluster.RoleFenced
	})
	w.checkAcked(w.primary())
}
