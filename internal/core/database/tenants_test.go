package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestSeedAvoidsAnArchiveThatCannotHelp(t *testing.T) {
	t.Parallel()
	primary := newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	primary.lead(1)
	searches := 0
	u := &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n2",
		Dial: func(string) pull.Dialer { return primary.dial() }, Sources: func() []string { return []string{"n2"} },
		Archive: func(context.Context, string) (*restore.Point, error) { searches++; return nil, errors.New("outage") }}
	// The first database is new. The second finds the archive failing, which spares the third.
	for i, want := range []int{0, 1, 1} {
		u.Archived = func(string) bool { return i > 0 }
		if err := NewFollower(newTestNode(t).d, u).seed(t.Context()); err != nil || searches != want {
			t.Errorf("seed %d: %d searches, want %d: %v", i, searches, want, err)
		}
	}
}

func TestSeedLeavesAnArchiveThatHangs(t *testing.T) {
	d := newTestNode(t).d
	synctest.Test(t, func(t *testing.T) {
		triedNodes := false
		u := &Upstream{Sources: func() []string { triedNodes = true; return nil }, Archived: func(string) bool { return true },
			Archive: func(ctx context.Context, _ string) (*restore.Point, error) { <-ctx.Done(); return nil, ctx.Err() }}
		ctx, cancel := context.WithTimeout(t.Context(), archiveRest)
		defer cancel()
		if err := NewFollower(d, u).seed(ctx); !triedNodes || !u.archiveFailing() {
			t.Errorf("tried the nodes: %v; the archive counts as failing: %v; error: %v", triedNodes, u.archiveFailing(), err)
		}
	})
}

func TestQueuedSeedUsesAnUploadThatBecameKnown(t *testing.T) {
	t.Parallel()
	asked, searched := 0, false
	u := &Upstream{Epoch: 1, Timeline: timelineOf(), Seeds: dbfile.NewLimiter(), Sources: func() []string { return nil },
		Archived: func(string) bool { asked++; return asked > 1 },
		Archive: func(context.Context, string) (*restore.Point, error) {
			searched = true
			return nil, errors.New("outage")
		}}
	if err := NewFollower(newTestNode(t).d, u).seed(t.Context()); !searched || len(u.Seeds) > 0 {
		t.Errorf("searched the archive: %v; slots held: %d; error: %v", searched, len(u.Seeds), err)
	}
}

func TestImportWithoutJournalIsHeaderlessUntilItCommits(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	app := dbtest.NewApplication(t, s.path)
	app.Run("PRAGMA journal_mode=off; PRAGMA cache_size=1; BEGIN; CREATE TABLE t AS SELECT randomblob(200000);")
	before := s.d.Headerless()
	if app.Run("COMMIT;"); !before || s.d.Headerless() {
		t.Errorf("headerless before the commit: %v; after it: %v", before, s.d.Headerless())
	}
}

func TestReplicaOlderThanTheHistoryIsQuarantinedOnlyIfItDiverged(t *testing.T) {
	t.Parallel()
	old, away, next := newTestNode(t), newTestNode(t), newTestNode(t)
	dbtest.CreateTable(t, old.path)
	stop := old.lead(1)
	shared := old.reach(1)
	away.follow(old, 1, timelineOf(), shared)
	next.follow(old, 1, timelineOf(), shared)
	dbtest.SQLite(t, old.path, "INSERT INTO t VALUES(1)")
	old.reach(2)
	stop()
	stop = next.lead(2)
	dbtest.SQLite(t, next.path, "INSERT INTO t VALUES(2)")
	line := timelineOf(shared, next.reach(2))
	stop()
	next.lead(3)
	line.Terms = line.Terms[2:]
	for want, s := range []*testNode{away, old} {
		s.following(next, 3, line, func(*Follower) { s.awaitVisible(next.d.TXLog.Last("app")) })
		dbtest.WantRows(t, s.path, "2")
		if entries, err := s.d.Quarantine.List(); err != nil || len(entries) != want {
			t.Errorf("quarantined %+v, want %d entries: %v", entries, want, err)
		}
	}
}

func TestQueuedPrimariesOpenInOrder(t *testing.T) {
	s := newTestNode(t)
	synctest.Test(t, func(t *testing.T) {
		s.d.OpenLimiter = make(dbfile.Limiter, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var (
			turn chan struct{}
			all  []*Primary
		)
		opened := make(chan int)
		for i := range 10 {
			d := New(s.d.Shared, fmt.Sprint(i), s.path, s.dir, nil, nil)
			r := NewPrimary(d, &Session{Compare: func(ctx context.Context, _ *Database) error {
				opened <- i
				<-ctx.Done()
				return ctx.Err()
			}})
			turn, all = r.Queue(turn), append(all, r)
		}
		for _, r := range slices.Backward(all) {
			go func() { _ = r.Run(ctx) }() // returns nil once ctx is done
		}
		for want := range all {
			if got := <-opened; got != want {
				t.Errorf("database %d was opened in place %d", got, want)
			}
		}
	})
}

func TestOnlyIntactReplicasOpenUnderTheWideLimiter(t *testing.T) {
	t.Parallel()
	primary, follower, _, stop := followed(t)
	stop()
	for s, wide := range map[*testNode]bool{follower: true, primary: false, newTestNode(t): false} {
		s.d.UnfenceLimiter = make(dbfile.Limiter, dbfile.UnfenceSlots)
		if got := s.d.PrimaryLimiter() == s.d.UnfenceLimiter; got != wide {
			t.Errorf("%s uses the wide limiter: %t, want %t", s.path, got, wide)
		}
	}
}
