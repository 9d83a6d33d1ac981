package daemon

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The writes that a new primary releases need a follower's confirmation, so they must not wait for its idle tenants.
func TestStarvedFollowerStartsItsBusyTenantsFirst(t *testing.T) {
	testenv.Extended(t, "starts a cluster for a less common case")
	virtualtest.Run(t, testStarvedFollowerStartsItsBusyTenantsFirst)
}

func testStarvedFollowerStartsItsBusyTenantsFirst(t *testing.T) {
	// The names put the busy tenant last, and the last idle one outside the first batch of workers.
	const idleTenants, lastIdle, busy = 9, "idle8", "shop"
	dir := virtualtest.TempDir(t)
	starved, successor := newTenantHost(t, dir, "n1"), newTenantHost(t, dir, "n2")
	starved.start().create(busy, 4096, 1)
	for i := range idleTenants {
		starved.create(fmt.Sprint("idle", i), 4096, 1)
	}
	successor.cfg.Token, successor.cfg.Peers = starved.token(), []string{starved.peer()}
	successor.start().awaitReady()
	time.Sleep(2 * time.Minute) // All tenants become idle.
	update := func(h *tenantHost, name string, row int) {
		dbtest.SQLite(t, h.path(name), fmt.Sprintf("PRAGMA busy_timeout=10000; UPDATE t SET a = %d", row))
	}
	update(starved, busy, 2)
	successor.awaitRows(busy, "2")

	spareCPU := make(chan struct{})
	synctest.Wait()
	starved.node.Load().shared.AwaitCPU = func(ctx context.Context) {
		select {
		case <-spareCPU:
		case <-ctx.Done():
		}
	}
	testenv.Must(t, starved.node.Load().Switchover(t.Context(), "n2"))
	successor.awaitReady()
	update(successor, lastIdle, 3)
	update(successor, busy, 3)
	starved.awaitRows(busy, "3")
	time.Sleep(time.Second)
	if got := dbtest.TrySQLite(starved.path(lastIdle), "SELECT * FROM t"); got != "1" {
		t.Errorf("%s has %q, want 1 while the follower has no spare CPU time", lastIdle, got)
	}
	close(spareCPU)
	starved.awaitRows(lastIdle, "3")
}

func TestRoutineWorkWaitsForAChangeOfEpoch(t *testing.T) {
	testenv.Extended(t, "opens more than 100 databases")
	virtualtest.Run(t, testRoutineWorkWaitsForAChangeOfEpoch)
}

func testRoutineWorkWaitsForAChangeOfEpoch(t *testing.T) {
	const idleTenants, changed = 100, "shop"
	h := newTenantHost(t, virtualtest.TempDir(t), "n1")
	h.cfg.Changes, h.cfg.Archive = nil, ""
	dbtest.CreateTable(t, h.path(changed))
	empty, err := os.ReadFile(h.path(changed))
	testenv.Must(t, err)
	for i := range idleTenants {
		testenv.Must(t, os.WriteFile(h.path(fmt.Sprint("idle", i)), empty, 0o644))
	}
	h.start().awaitReady()
	n := h.node.Load()
	h.waitFor("all tenants", n.shared.ManyDatabases)
	d := n.databases.Known(changed)
	flushed := func() bool { return d.Table.Position() == d.Table.Current() }
	checked := func() bool { return d.Schema.Err() != nil }

	n.shared.NoteNewEpoch()
	dbtest.SQLite(t, h.path(changed), dbtest.AddUnknownSyntax)
	for range 2 * flushInterval / time.Second {
		time.Sleep(time.Second)
		n.shared.NoteNewEpoch()
	}
	if flushed() || checked() {
		t.Errorf("during the change of epoch: checksums flushed = %t, schema checked = %t; want neither", flushed(), checked())
	}
	time.Sleep(2 * flushInterval)
	if !flushed() || !checked() {
		t.Errorf("after the change of epoch: checksums flushed = %t, schema checked = %t; want both", flushed(), checked())
	}
}
