package database

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A promotion records that it expects writers, clears the fence mark, and then releases the write lock. An audit between
// the last two steps finds no damage. Without the first step, the missing mark is damage.
func TestAuditDuringPromotionFindsNoDamage(t *testing.T) {
	primary, s := newTestNode(t), newTestNode(t)
	dbtest.CreateTable(t, primary.path)
	primary.lead(1)
	primary.reach(1)
	s.following(primary, 1, timelineOf(), func(*Follower) {
		s.until("streaming", func() bool { return s.status().State == api.StateStreaming })
	})
	// Unfence cannot be paused between its steps, so the test clears the mark itself.
	dbtest.Run(t, "sh", "-c", fmt.Sprintf(`printf '\%o' | dd of="$0" bs=1 seek=18 conv=notrunc`, sqlitefile.MarkWAL), s.path)
	found, err := s.d.Examine(t.Context(), dbfile.AtHalfSpeed)
	if err != nil || found.Damaged[1] != dbfile.MarkGone {
		t.Fatalf("on a follower, the audit found %v: %v", found.Damaged, err)
	}

	testenv.Must(t, s.d.Replica().ExpectWriters())
	if now, err := s.d.Examine(t.Context(), dbfile.AtHalfSpeed); err != nil || now.Count() > 0 {
		t.Errorf("during a promotion, the audit found %v: %v", now.Damaged, err)
	}
	if left, err := s.d.Recheck(t.Context(), found); err != nil || left.Count() > 0 {
		t.Errorf("during a promotion, the second check found %+v: %v", left, err)
	}
}

func TestPrimaryReportsWALThatReaderKeeps(t *testing.T) {
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.lead(1)
	db, err := sql.Open("sqlite3", s.path)
	testenv.Must(t, err)
	defer db.Close()
	reader, err := db.Begin()
	testenv.Must(t, err)
	testenv.Must(t, reader.QueryRow("SELECT count(*) FROM t").Scan(new(int)))
	kept := func() bool { s.d.RefreshStats(); return s.d.Counts.RestartPostponedFor.Value() > 0 }
	dbtest.SQLite(t, s.path, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(1)")
	for range 2 { // The first refresh only starts the count.
		if kept() {
			t.Error("a short WAL counts as kept")
		}
	}
	dbtest.SQLite(t, s.path, "PRAGMA busy_timeout=10000; CREATE TABLE big AS SELECT zeroblob(17000000)")
	s.until("the WAL counts as kept", kept)
	testenv.Must(t, reader.Rollback())
	s.until("the WAL no longer counts as kept", func() bool { return !kept() })
}
