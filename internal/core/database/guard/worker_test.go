package guard

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/lease"
)

func TestLeaseRunsOutCoversEveryKill(t *testing.T) {
	const ms = time.Millisecond
	v := view{slot: slot{deadline: 10 * time.Second}, table: table{Lease: 2000 * ms, Margin: 250 * ms, Databases: []Database{{}}}}
	for now := v.deadline - v.table.Lease; ; now += ms {
		next := decide(now, false, false, true, v).step
		if next != stepWait && !v.leaseRunsOut(now) {
			t.Fatalf("the guard kills the worker unexpectedly, %s before the deadline", v.deadline-now)
		}
		if next == stepFence {
			break
		}
	}
}

func TestKillsWorkerOnlyNearDeadline(t *testing.T) {
	var timing cluster.Timing
	timing.Lease, timing.Margin = 10*time.Hour, time.Hour
	c, err := Open(Config{Timing: timing})
	if err != nil {
		t.Fatal(err)
	}
	defer c.self.Close()
	defer c.page.close()
	want := func(kills bool, when string) {
		t.Helper()
		if got := c.KillsWorker(); got != kills {
			t.Errorf("%s: got %v", when, got)
		}
	}
	c.Lease(1, bootTime())
	want(false, "no database is writable")
	if err := c.Opening(Database{Name: "app"}); err != nil {
		t.Fatal(err)
	}
	want(true, "at the deadline")
	c.Lease(1, bootTime()+2*time.Hour)
	want(false, "after a renewal")
	c.LeaseTiming(1, bootTime()+2*time.Hour, lease.Timing{Lease: 20 * time.Hour, Margin: 2 * time.Hour})
	want(true, "with a wider margin")
	c.Lease(1, bootTime()-2*time.Hour)
	want(false, "long after the deadline")
	c.Lease(1, forever)
	want(false, "as the only voter")
}

func TestWorkerKillIsCountedFirst(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "")
	worker := exec.CommandContext(t.Context(), "sleep", "60")
	worker.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	s.page.setWorker(worker.Process.Pid)
	node := &Client{page: s.page}
	before := node.WorkerKills()
	s.command("lose")
	err := worker.Wait()
	s.page.setWorker(0)
	if after := node.WorkerKills(); err == nil || after == before {
		t.Errorf("the worker exited with %v, and the count went from %d to %d", err, before, after)
	}
}
