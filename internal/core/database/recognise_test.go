package database

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// wipeDataDir deletes the node's log and state, but not its database file.
func (s *testNode) wipeDataDir() {
	s.t.Helper()
	s.close()
	testenv.Must(s.t, os.RemoveAll(filepath.Join(s.dir, "log")))
	testenv.Must(s.t, os.RemoveAll(filepath.Join(s.dir, "state")))
	s.open()
}

// A replica is stored outside lsnode's data directory, so it can survive the loss of that directory. The host
// must then reuse the replica and catch up. A replica of another cluster must be left unchanged.
func TestOldCopyIsRecognised(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	before, err := os.Stat(s.path)
	testenv.Must(t, err)
	// Lose the data directory twice, inserting one new row each time. The replica is stored elsewhere and must
	// be reused both times.
	for _, row := range []int{4, 5} {
		s.wipeDataDir()
		app.Insert(row)
		s.follow(primary, 1, timelineOf(), primary.reach(walstream.TXID(row+1)))
	}
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
	if after, err := os.Stat(s.path); err != nil || !os.SameFile(before, after) {
		t.Errorf("the copy was made anew: %v", err)
	}

	another, copied, writer, end := followed(t)
	defer end()
	writer.Insert(7)
	copied.follow(another, 1, timelineOf(), another.reach(5))
	copied.wipeDataDir()
	copied.following(primary, 1, timelineOf(), func(*Follower) {
		copied.until("another cluster's copy to be refused", func() bool { return copied.status().State == api.StateRefused })
	})
	dbtest.WantRows(t, copied.path, "1 2 3 7")
}

// The same change at the same offset of two pages leaves the database's checksum unchanged. A file that lacks such a
// commit must still receive it.
func TestRecognisedFileIsComparedByPage(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Run("BEGIN; CREATE TABLE a(v); CREATE TABLE b(v); INSERT INTO a VALUES(2); INSERT INTO b VALUES(2); COMMIT;")
	before := primary.reach(5)
	s.follow(primary, 1, timelineOf(), before)
	s.wipeDataDir()
	app.Run("BEGIN; UPDATE a SET v = 3; UPDATE b SET v = 3; COMMIT;")
	if after := primary.reach(6); after.Checksum != before.Checksum {
		t.Fatalf("the changes do not cancel out: %s, then %s", before, after)
	}
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("stream", func() bool { return s.status().State == api.StateStreaming })
	})
	if got := dbtest.SQLite(t, s.path, "SELECT a.v || b.v FROM a, b"); got != "33" {
		t.Errorf("the replica has the values %q, want 33", got)
	}
}
