package database

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// lapse returns a primary on which an application has committed after the lease expired. It also returns
// the last TXID before that commit, and a function that restores the lease.
func lapse(t *testing.T) (s *testNode, before walstream.TXID, renew func()) {
	t.Helper()
	s = newTestNode(t)
	dbtest.CreateTable(t, s.path)
	var lapsed atomic.Bool
	var refused atomic.Int32
	s.leadWhile(1, func() bool {
		if lapsed.Load() {
			refused.Add(1)
			return false
		}
		return true
	})
	before = s.d.TXLog.Last("app").TXID
	lapsed.Store(true)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	s.until("a commit is not shipped", func() bool { return refused.Load() > 0 })
	return s, before, func() { lapsed.Store(false) }
}

// TestLapseEndsNoCapture checks that replication survives a brief lapse of the primary's lease. An application
// commits once during the lapse and once after the lease is renewed. Both commits must reach the transaction
// log.
func TestLapseEndsNoCapture(t *testing.T) {
	t.Parallel()
	s, before, renew := lapse(t)
	renew()
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(2)")
	s.reach(before + 2)
}

// An application commits just after the primary's lease expires, so the commit is not added to the transaction
// log. The test then renews the lease and starts a switchover. The switchover must log the commit, or the next
// primary would lack it.
func TestHandoverAfterLapse(t *testing.T) {
	t.Parallel()
	s, before, renew := lapse(t)
	renew()
	h := new(Phase)
	testenv.Must(t, h.Drain(t.Context(), []*Database{s.d}))
	defer func() { testenv.Must(t, h.ReleaseLocks()) }()
	if got := s.d.TXLog.Last("app").TXID; got != before+1 {
		t.Errorf("the log stands at commit %d once all is drained, want %d", got, before+1)
	}
}

// A database can be writable while the code that logs its commits (capture) is starting or restarting. A
// switchover must wait for capture and then block the writers, instead of skipping the database.
func TestHandoverWaitsForCapture(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.lead(1)
	c := s.d.AwaitCapture(t.Context())
	s.d.SetCapture(nil)
	h := new(Phase)
	drained := make(chan error, 1)
	go func() { drained <- h.Drain(t.Context(), []*Database{s.d}) }()
	time.Sleep(dbtest.Briefly)
	s.d.SetCapture(c)
	testenv.Must(t, <-drained)
	if h.Drained() != 1 {
		t.Error("its writers are not kept out")
	}
	testenv.Must(t, h.ReleaseLocks())
}

// If a node dies after it creates a new database's log but before it adds the database to the cluster state, it
// adds the database after the restart. Otherwise no other node would replicate the database.
func TestAdoptedIsRegisteredLater(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	registered := false
	term := func(epoch walstream.Epoch, register func(context.Context, string) error) *Session {
		return &Session{Epoch: epoch, AfterSwitchover: true, Valid: func() bool { return true }, Register: register, Registered: func(string) bool { return registered }}
	}
	tried := make(chan struct{})
	cancel, ended := s.begin(term(1, func(ctx context.Context, _ string) error {
		close(tried)
		<-ctx.Done() // Simulate a node that dies before the registration completes.
		return ctx.Err()
	}))
	<-tried
	cancel()
	testenv.Must(t, ended())
	s.crash()
	s.leadAs(term(2, func(_ context.Context, db string) error {
		registered = db == "app"
		return nil
	}))
	if !registered {
		t.Error("the database is captured, and no other node knows of it")
	}
}
