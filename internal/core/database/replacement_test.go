package database

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// otherDatabase creates a database with row 77 in the given journal mode, and returns its path.
func otherDatabase(t *testing.T, mode string) string {
	t.Helper()
	other := filepath.Join(t.TempDir(), "other.db")
	dbtest.SQLite(t, other, "PRAGMA journal_mode="+mode+"; CREATE TABLE t(a); CREATE TABLE u(a); INSERT INTO t VALUES(77)")
	return other
}

// A switchover must block all writes on the old primary, even if its database file is replaced or removed at
// that moment. Otherwise two nodes would accept writes.
func TestFenceCoversTheFileAtThePath(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "delete", "removed"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			old, next, app, stop := followed(t)
			stop()
			lock, err := old.d.File.LockWrite(t.Context())
			testenv.Must(t, err)
			if mode == "removed" {
				removeAll(t, old.path)
			} else {
				dbtest.Run(t, "mv", otherDatabase(t, mode), old.path)
			}
			testenv.Must(t, old.d.FenceHeld(t.Context(), lock))
			testenv.Must(t, old.d.Fence(t.Context()))
			old.wantLockedOut(app)

			line := timelineOf(old.d.TXLog.Last("app"))
			defer next.lead(2)()
			dbtest.SQLite(t, next.path, "INSERT INTO t VALUES(4)")
			old.follow(next, 2, line, next.reach(5))
			dbtest.WantRows(t, old.path, "1 2 3 4")
			if mode != "removed" && !old.quarantined("77") {
				t.Error("the other database is not in quarantine")
			}
		})
	}
}

// An operator copies or moves another database over a follower's file just before shutdown. The new file must
// be read-only after the shutdown. After the restart, the node saves that file in the quarantine directory and
// restores the replica.
func TestStopFencesTheFileAtThePath(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ command, mode string }{{"cp", "wal"}, {"cp", "delete"}, {"mv", "wal"}, {"mv", "delete"}} {
		t.Run(c.command+" "+c.mode, func(t *testing.T) {
			t.Parallel()
			primary, s, app, stop := followed(t)
			defer stop()
			// The test needs the database to be open. Fence, which makes it read-only, opens it as a side
			// effect.
			testenv.Must(t, s.d.Fence(t.Context()))
			dbtest.Run(t, c.command, otherDatabase(t, c.mode), s.path)
			testenv.Must(t, s.d.CloseFenced(t.Context()))
			s.close()
			if output := dbtest.TrySQLite(s.path, "INSERT INTO t VALUES(78)"); !strings.Contains(output, "readonly") {
				t.Errorf("a write after the stop: %q", output)
			}
			s.open()
			app.Insert(4)
			s.follow(primary, 1, timelineOf(), primary.reach(5))
			dbtest.WantRows(t, s.path, "1 2 3 4")
			s.wantQuarantined("77")
		})
	}
}

// CloseFenced fails if a truncated database was copied over the replica, because such a file cannot be made
// read-only.
func TestStopFailsIfTheFileCannotBeFenced(t *testing.T) {
	t.Parallel()
	_, s, _, stop := followed(t)
	defer stop()
	dbtest.Run(t, "sh", "-c", `head -c 4096 "$1" >"$2"`, "sh", otherDatabase(t, "wal"), s.path)
	if err := s.d.CloseFenced(t.Context()); err == nil {
		t.Error("the stop succeeded")
	}
}
