package cluster_test

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// While failover is paused, switchovers work, but no node replaces a dead primary. That primary resumes its
// role when it restarts. After Resume, another node can take over.
func TestPause(t *testing.T) { virtualtest.Run(t, testPause) }

func testPause(t *testing.T) {
	w := startThreeLAN(t)
	old := w.primary()
	asked := w.others(old)[0]
	if err := asked.c.Pause(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	heir := w.others(old)[1]
	testenv.Eventually(t, "a switchover succeeds", func() bool {
		err := asked.c.Switchover(timeoutCtx(t), heir.name)
		if err != nil && !errors.Is(err, cluster.ErrNoPrimary) {
			t.Fatal(err)
		}
		return err == nil
	})
	if next := w.primary(); next != heir {
		t.Fatalf("%s is primary, and %s was to be", next.name, heir.name)
	}
	testenv.Eventually(t, "the heir is no heir any more", func() bool { p := heir.c.State().Paused; return p != nil && p.Heir == "" })

	before := heir.c.State().Primary.Epoch
	address := heir.c.Address()
	heir.configure = func(c *cluster.Config) { c.Listen = address }
	heir.kill()
	testenv.Eventually(t, "another node leads", func() bool {
		for _, n := range w.others(heir) {
			// Wait until another node has won the Raft election but stays read-only because failover is paused.
			// The higher epoch shows that the node has tried to become primary: a new leader raises the epoch
			// even during a pause.
			if n.c.Leader() == n.id && n.c.Role() == cluster.RoleFenced && n.c.State().Epoch > before {
				return true
			}
		}
		return false
	})
	heir.start()
	next := w.primary()
	if next != heir || heir.c.State().Primary.Epoch <= before || asked.c.State().Primary.Node != heir.id {
		t.Fatalf("%s is primary in epoch %d, and was %s in %d", next.name, next.c.State().Primary.Epoch, heir.name, before)
	}
	w.checkAcked(heir)

	heir.kill()
	testenv.Eventually(t, "another node leads", func() bool {
		for _, n := range w.others(heir) {
			if n.c.Leader() == n.id && n.c.Role() == cluster.RoleFenced {
				return true
			}
		}
		return false
	})
	for _, n := range w.others(heir) {
		if n.c.State().Primary.Node != heir.id {
			t.Errorf("%s knows another primary", n.name)
		}
	}
	if err := asked.c.Resume(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	w.checkAcked(w.primary())
}
