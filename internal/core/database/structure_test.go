package database

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// slowCheck is a structure check that would take hours, because it computes an expensive column for each row.
type slowCheck struct {
	*testNode
	stepDown func()
	reason   atomic.Pointer[string] // what the check's caller reports
	ended    chan struct{}
}

// startSlowCheck returns when the check holds its read transaction.
func startSlowCheck(t *testing.T) *slowCheck {
	c := &slowCheck{testNode: newTestNode(t), ended: make(chan struct{})}
	dbtest.CreateTable(t, c.path)
	dbtest.SQLite(t, c.path, "CREATE TABLE slow AS SELECT value AS n FROM generate_series(1, 100000); "+
		"ALTER TABLE slow ADD COLUMN costly INTEGER AS (length(hex(zeroblob(5000000 + n))))")
	c.stepDown = c.lead(1)
	c.reach(1)
	c.reason.Store(new(""))
	var polls atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); <-c.ended })
	go func() {
		defer close(c.ended)
		if err := c.d.Structure.Run(ctx, func() string { polls.Add(1); return *c.reason.Load() }); err != nil {
			t.Error(err)
		}
	}()
	c.until("the check's transaction", func() bool { return polls.Load() > 8 })
	return c
}

func (c *slowCheck) wantInterrupted(reason string) {
	c.t.Helper()
	dbtest.Within(c.t, c.ended, "the end of the check")
	if got := c.d.Structure.Get().Status(); got == nil || got.State != api.StructureNotChecked || !strings.Contains(got.Detail, reason) {
		c.t.Errorf("the result is %+v, want not checked because of %q", got, reason)
	}
}

func TestStructureCheckGivesWay(t *testing.T) {
	t.Parallel()
	for reason, cause := range map[string]func(*slowCheck){
		"a change of primary": func(c *slowCheck) { c.reason.Store(new("a change of primary")) },
		"a repair":            func(c *slowCheck) { c.d.Progress.SetState(api.StateRepairing, nil) },
		"the closing": func(c *slowCheck) {
			c.stepDown()
			testenv.Must(c.t, c.d.Close(c.t.Context()))
		},
		"an application's checkpoint": func(c *slowCheck) {
			dbtest.WantOutput(c.t, dbtest.SQLite(c.t, c.path, "INSERT INTO t VALUES(1); PRAGMA wal_checkpoint(TRUNCATE)"), "0|0|0")
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			c := startSlowCheck(t)
			cause(c)
			c.wantInterrupted(reason)
		})
	}
}

// A finding may come from this node's disk, so it excuses a changed file only after the checksums have passed.
func TestOnlyReplicatedDamageMayEnterTheLog(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, dbtest.ShareRootPage("a"))
	s.lead(1)
	s.reach(1)
	want := func(want error) {
		t.Helper()
		if err := s.d.Structure.CheckChanged(t.Context()); !errors.Is(err, want) {
			t.Errorf("CheckChanged() = %v, want %v", err, want)
		}
	}
	testenv.Must(t, s.d.Structure.Run(t.Context(), func() string { return "" }))
	want(sqlitedb.ErrMalformed)
	testenv.Must(t, s.d.Structure.Update(func(r structure.Record) structure.Record { return r.Confirm(r.Sites) }))
	want(nil)
	dbtest.SQLite(t, s.path, dbtest.ShareRootPage("b"))
	want(sqlitedb.ErrMalformed)
}

func TestStructureCheckGivesWayToAGrowingWAL(t *testing.T) {
	testenv.Extended(t, "writes 260 MiB")
	c := startSlowCheck(t)
	dbtest.SQLite(t, c.path, "INSERT INTO t VALUES(zeroblob(1000000))")
	c.reach(2)
	select {
	case <-c.ended:
		t.Fatalf("an ordinary commit has ended the check: %+v", c.d.Structure.Get())
	default:
	}
	dbtest.SQLite(t, c.path, "BEGIN; INSERT INTO t SELECT zeroblob(1 << 20) FROM generate_series(1, 260); ROLLBACK")
	c.wantInterrupted("a WAL that has grown")
}
