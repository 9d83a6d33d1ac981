package cluster_test

import (
	"encoding/json"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startWithOneCopy starts two hosts and a witness. The primary has set the record, although the standby follows it.
func startWithOneCopy(t *testing.T) (w *testCluster, primary, standby *node) {
	w, primary, standby, _ = startTwoWithWitness(t, cluster.TimingLAN())
	for _, n := range w.nodes {
		n.pinAddress()
	}
	primary.setOneCopy()
	return w, primary, standby
}

func (n *node) setOneCopy() {
	t := n.w.t
	testenv.Must(t, n.c.SetOneCopy(timeoutCtx(t), state.SetOneCopy{Epoch: n.c.State().Primary.Epoch, Serial: 1, Set: true}))
}

func (n *node) awaitRole(role cluster.Role) {
	n.w.t.Helper()
	testenv.Eventually(n.w.t, n.name+" is "+string(role), func() bool { return n.c.Role() == role })
}

// wantWaitFor checks that the node's election waits for a dead host, and outlasts every limited wait.
func (n *node) wantWaitFor(holder *node) {
	t := n.w.t
	t.Helper()
	testenv.Eventually(t, n.name+" waits for "+holder.name, func() bool { return n.c.Awaits() == holder.id })
	time.Sleep(time.Minute)
	if n.c.Awaits() != holder.id {
		t.Fatalf("%s has stopped waiting, and is %s", n.name, n.c.Role())
	}
}

// After a switchover, both hosts have the confirmed writes, until the successor confirms one with one copy.
func TestSwitchoverSharesTheOneCopyRecord(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, first, second := startWithOneCopy(t)
		testenv.Must(t, first.c.Switchover(timeoutCtx(t), second.name))
		testenv.Eventually(t, "the former primary follows", first.c.Followed)
		if holders := second.c.State().OneCopyHolders(); len(holders) != 2 {
			t.Fatalf("the holders are %v, want both hosts", holders)
		}
		second.kill()
		first.awaitRole(cluster.RolePrimary)

		second.start()
		testenv.Eventually(t, "the standby follows", func() bool { return second.c.PresentIn(first.c.State().Primary.Epoch) })
		first.setOneCopy()
		first.kill()
		second.wantWaitFor(first)
		first.start()
		w.checkAcked(w.primary())
	})
}

func TestOneCopyRecordSurvivesARaftSnapshot(t *testing.T) {
	testenv.Extended(t, "fills the Raft log")
	virtualtest.Run(t, func(t *testing.T) {
		_, primary, standby := startWithOneCopy(t)
		testenv.Must(t, primary.c.RemoveDatabase(timeoutCtx(t), "app"))
		var writers sync.WaitGroup
		for range 50 {
			writers.Go(func() {
				for range 50 {
					_ = primary.c.SetArchive(timeoutCtx(t), "app", json.RawMessage("1")) // a rejected command fills the log too
				}
			})
		}
		writers.Wait()
		time.Sleep(4*time.Minute + time.Second) // Raft's longest interval between two checks
		if found, _ := filepath.Glob(filepath.Join(standby.dir, "raft", "snapshots", "*")); len(found) == 0 {
			t.Fatal("the standby has no snapshot")
		}
		standby.kill()
		standby.start()
		testenv.Eventually(t, "the standby follows", func() bool { return standby.c.PresentIn(primary.c.State().Primary.Epoch) })
		primary.kill()
		standby.wantWaitFor(primary)
	})
}
