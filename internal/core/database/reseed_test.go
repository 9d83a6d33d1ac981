package database

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// If a database is re-created from scratch on a new primary, a follower must save its old copy and replicate
// the new database. This must work even if the follower learns of the change late.
func TestBegunAnewElsewhere(t *testing.T) {
	t.Parallel()
	anew := timelineOf(walstream.Position{})
	early := timelineOf()
	early.Terms = append(early.Terms, state.Term{Epoch: 2, Node: "n2"})
	for name, line := range map[string]state.Timeline{"known": anew, "learned meanwhile": early} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old := newTestNode(t)
			dbtest.CreateTable(t, old.path)
			stop := old.lead(1)
			dbtest.SQLite(t, old.path, "INSERT INTO t VALUES(1)")
			old.reach(2)
			stop()
			next := newTestNode(t)
			dbtest.CreateTable(t, next.path)
			dbtest.SQLite(t, next.path, "INSERT INTO t VALUES(2)")
			next.lead(2)
			goal := next.d.TXLog.Last("app")
			f := NewFollower(old.d, &Upstream{
				Epoch: 2, Timeline: line, Now: func() state.Timeline { return anew }, Primary: "n2",
				Dial: func(string) pull.Dialer { return next.dial() }, Sources: func() []string { return []string{"n2"} },
			})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() { defer close(done); f.Run(ctx) }()
			defer func() { cancel(); <-done }()
			old.until("it follows", func() bool { return old.d.TXLog.Last("app") == goal })
			if _, copied := old.quarantineEntry(); copied == "" {
				t.Error("what it had is not kept")
			}
		})
	}
}

// A leftover -wal file must not keep a follower from creating its replica. If that file is not empty, it must
// be renamed, not deleted.
func TestSeedBesideStrayWAL(t *testing.T) {
	t.Parallel()
	primary, s, _, stop := followed(t)
	defer stop()
	goal := primary.d.TXLog.Last("app")
	for _, held := range []bool{false, true} {
		for _, wal := range []string{"", "what a backup had"} {
			s.close()
			removeAll(t, s.path)
			testenv.Must(t, os.WriteFile(s.path+"-wal", []byte(wal), 0o644))
			s.open()
			if held {
				testenv.Must(t, s.d.CreatePlaceholder())
			}
			s.follow(primary, 1, timelineOf(), goal)
			dbtest.WantRows(t, s.path, "1 2 3")
			if aside, err := filepath.Glob(s.path + ".replaced-*-wal"); err != nil || wal != "" && len(aside) == 0 {
				t.Errorf("held %v, WAL %q: put aside: %v, %v", held, wal, aside, err)
			}
		}
	}
}
