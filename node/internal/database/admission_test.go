package database

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
)

var errCheck = errors.New("the cluster objects")

// awaitRefusal runs the node as primary until it reports errCheck.
func (s *testNode) awaitRefusal(term *Session) {
	s.t.Helper()
	cancel, ended := s.begin(term)
	defer func() { cancel(); dbtest.Must(s.t, ended()) }()
	s.until("a refusal", func() bool { return strings.Contains(s.status().Error, errCheck.Error()) })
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
	h := NewHandover()
	if err := h.Drain(ctx, []*Database{s.d}); err == nil || h.Len() > 0 {
		t.Errorf("%d locks are held: %v", h.Len(), err)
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
