package database

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestSeedAvoidsAnArchiveThatCannotHelp(t *testing.T) {
	t.Parallel()
	primary := newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	primary.lead(1)
	searches := 0
	u := &Upstream{Epoch: 1, Line: timelineOf(), Primary: "n2",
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
