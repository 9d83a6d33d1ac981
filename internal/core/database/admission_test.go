package database

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

var errCheck = errors.New("the cluster objects")

// awaitRefusal runs the node as primary until it reports errCheck.
func (s *testNode) awaitRefusal(term *Session) {
	s.t.Helper()
	cancel, ended := s.begin(term)
	defer func() { cancel(); testenv.Must(s.t, ended()) }()
	s.until("a refusal", func() bool {
		status := s.status()
		if status.State == api.StatePrimary {
			s.t.Fatal("the database is being replicated")
		}
		return strings.Contains(status.Error, errCheck.Error())
	})
}

func TestFileIsNotAdoptedAgainstAnotherHost(t *testing.T) {
	t.Parallel()
	object := func(context.Context, *Database) error { return errCheck }
	for name, term := range map[string]*Session{
		"a host has a conflicting file": {Epoch: 1, Valid: always, Compare: object},
		"a host may have the rows":      {Epoch: 1, Valid: always, Fetch: object},
	} {
		s := newTestNode(t)
		dbtest.CreateTable(t, s.path)
		if s.awaitRefusal(term); !s.d.TXLog.Last("app").IsZero() {
			t.Errorf("%s, and the log starts with this node's file", name)
		}
	}
}

func TestReplicaStaysFencedUnlessTheClusterAdmitsIt(t *testing.T) {
	t.Parallel()
	object := func(context.Context, string) error { return errCheck }
	for name, term := range map[string]*Session{
		"a node has newer commits": {Epoch: 2, Valid: always, Newest: object},
		"the registration fails":   {Epoch: 2, Valid: always, Registered: func(string) bool { return false }, Register: object},
	} {
		_, s, _, stop := followed(t)
		stop()
		s.awaitRefusal(term)
		if out := dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(4)"); !strings.Contains(out, "readonly") {
			t.Errorf("%s, and a write returned %q", name, out)
		}
	}
}

func TestDrainFailsWhileATransactionIsOpen(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.lead(1)
	app := dbtest.NewApplication(t, s.path)
	app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(1);")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	h := new(Phase)
	if err := h.Drain(ctx, []*Database{s.d}); err == nil || h.Drained() > 0 {
		t.Errorf("%d locks are held: %v", h.Drained(), err)
	}
}

func TestFlushAndSyncFailWithoutAnOpenFile(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	if _, err := s.d.Flush(t.Context()); !errors.Is(err, api.ErrNotServed) {
		t.Errorf("flush: %v", err)
	}
	if err := s.d.SyncFiles(t.Context()); !errors.Is(err, dbfile.ErrAbsent) {
		t.Errorf("sync: %v", err)
	}
}

func TestCanceledSwitchoverLiftsNoFenceWithoutTheLease(t *testing.T) {
	t.Parallel()
	_, s, _, stop := followed(t)
	defer stop()
	if err := s.d.UnfenceHeld(t.Context(), nil, func() bool { return false }); !errors.Is(err, dbfile.ErrDeposed) {
		t.Errorf("got error %v", err)
	}
	if out := dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(4)"); !strings.Contains(out, "readonly") {
		t.Errorf("a write returned %q", out)
	}
}

func TestOverwrittenFileIsNotReplicatedBesideOtherVoters(t *testing.T) {
	t.Parallel()
	s, _ := deposed(t)
	testenv.Must(t, s.d.Replica().NoteOdd())
	last, _ := s.d.TXLog.LastHeader("app")
	c, err := s.d.Resume(t.Context(), dbfile.CaptureOptions{Epoch: 1, Sink: NewPrimary(s.d, &Session{Valid: always})}, last)
	if err == nil {
		testenv.Must(t, c.Close())
	}
	if !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("got error %v", err)
	}
}

func TestSchemaRenewalShipsNoUnverifiedPage(t *testing.T) {
	t.Parallel()
	_, s, _, stop := followed(t)
	defer stop()
	s.d.Table.Set(1, s.d.Table.Get(1)^1)
	last, _ := s.d.TXLog.LastHeader("app")
	if _, err := s.d.RenewSchema(t.Context(), 1, last, func(*walstream.Txn) error { return errCheck }); !errors.Is(err, dbfile.ErrDisplaced) {
		t.Errorf("got error %v", err)
	}
}

// Without a capture, nothing shows that the writable file has the commits of the log.
func TestLogIsNotTrimmedToAnUnwatchedFile(t *testing.T) {
	t.Parallel()
	s, _ := deposed(t)
	if at, err := s.d.SyncForTrim(t.Context()); err != nil || at == s.d.TXLog.Last("app") {
		t.Errorf("the log may be trimmed up to %s: %v", at, err)
	}
}

// The program that has emptied the file may fill it with a writable database after the node has stopped.
func TestStopFailsIfTheFileIsBeingOverwritten(t *testing.T) {
	t.Parallel()
	_, s, _, stop := followed(t)
	defer stop()
	s.restart()
	testenv.Must(t, os.Truncate(s.path, 0))
	if err := s.d.CloseFenced(t.Context()); !errors.Is(err, sqlitedb.ErrEmptied) {
		t.Errorf("got error %v", err)
	}
}
