package database

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Unfence rechecks the lease, and leaves the database read-only if the lease has expired. This covers a node
// that stalls after its promotion, before it makes the database writable.
func TestNoFenceIsLiftedWithoutLease(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.lead(1)()
	testenv.Must(t, s.d.Fence(t.Context()))
	_, lifted, err := s.d.Unfence(t.Context(), func() bool { return false })
	if !errors.Is(err, dbfile.ErrDeposed) || lifted {
		t.Errorf("lifted: %v, %v", lifted, err)
	}
	if mark, err := s.d.Replica().Mark(); err != nil || mark != sqlitefile.MarkFenced {
		t.Errorf("its mark is %d, %v", mark, err)
	}
	if _, lifted, err = s.d.Unfence(t.Context(), func() bool { return true }); err != nil || !lifted {
		t.Errorf("lifted: %v, %v", lifted, err)
	}
}

// The guard process makes the databases read-only if the node crashes. A database is registered with the guard
// from before it becomes writable until it is read-only again.
func TestGuardIsToldWhatIsOpen(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	c, err := guard.Open(guard.Config{Command: []string{"none"}, Node: "a", Timing: cluster.TimingLAN(), Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, c.Close()) }()
	s.d.Guard = c
	dbtest.CreateTable(t, s.path)
	s.lead(1)()
	guarded := func() []guard.Database { return c.Databases() }
	if got := guarded(); len(got) != 1 || got[0].Name != "app" || got[0].Path != s.path {
		t.Errorf("open while it is primary: %v", got)
	}
	testenv.Must(t, s.d.Fence(t.Context()))
	if got := guarded(); len(got) != 0 {
		t.Errorf("fenced: %v", got)
	}
	_, _, err = s.d.Unfence(t.Context(), func() bool {
		if len(guarded()) != 1 {
			t.Error("the guard does not know what is about to be opened")
		}
		return true
	})
	testenv.Must(t, err)
	_, err = s.settle(timelineOf(s.d.TXLog.Last("app")), false)
	testenv.Must(t, err)
	if got := guarded(); len(got) != 0 {
		t.Errorf("settled: %v", got)
	}
}

// SettleCandidate, which prepares the database for a promotion, times out while an application has a write
// transaction open. The error names the file. SettleCandidate succeeds after the application commits.
func TestSettleCandidateWithin(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(4);")
	_, err := s.d.SettleCandidate(t.Context(), timelineOf(), 50*time.Millisecond, nil)
	if err == nil || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), s.path) {
		t.Fatalf("closed under an open transaction: %v", err)
	}
	if out := app.Run("COMMIT;"); out != "" {
		t.Errorf("the transaction that was waited for: %s", out)
	}
	_, err = s.d.SettleCandidate(t.Context(), timelineOf(), dbtest.Soon, nil)
	testenv.Must(t, err)
}

// A file without rows is fenced while it waits for the cluster's data. If no node has any, the primary adopts it.
func TestRowlessFileIsUnfencedUnderLeaseAndGuard(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	c, err := guard.Open(guard.Config{Command: []string{"none"}, Node: "a", Timing: cluster.TimingLAN(), Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(t, err)
	defer func() { testenv.Must(t, c.Close()) }()
	s.d.Guard = c
	dbtest.SQLite(t, s.path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	testenv.Must(t, s.d.Fence(t.Context()))
	for _, leased := range []bool{false, true} {
		err := NewPrimary(s.d, &Session{
			Epoch: 1, Valid: func() bool { return leased }, Sole: func() bool { return false },
			Fetch: func(context.Context, *Database) error { return ErrNoSource },
		}).openOrFetch(t.Context())
		if fenced := s.d.Replica().Fenced(); fenced == leased || errors.Is(err, dbfile.ErrDeposed) == leased {
			t.Errorf("lease %v: fenced %v, error %v", leased, fenced, err)
		}
	}
	if len(c.Databases()) != 1 {
		t.Error("the guard does not know the writable file")
	}
}
