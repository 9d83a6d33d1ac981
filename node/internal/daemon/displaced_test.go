package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// displacements are ways to remove or replace the primary's database file behind lsnode's back. Each function
// reports whether it put a replacement file in place. Tests recognize the replacement by its row 900.
var displacements = []struct {
	name string
	do   func(t *testing.T, path, other string) bool
}{
	{"removed", func(t *testing.T, path, _ string) bool { removeDatabase(t, path); return false }},
	{"made anew", func(t *testing.T, path, _ string) bool {
		removeDatabase(t, path)
		// Try to create a new database at the same path. This races with lsnode, which restores the deleted
		// file. If lsnode wins, the statements fail and the function returns false.
		return dbtest.TrySQLite(path, "CREATE TABLE t(a); INSERT INTO t VALUES(900)") == ""
	}},
	{"moved over", func(t *testing.T, path, other string) bool { testenv.Must(t, os.Rename(other, path)); return true }},
	{"copied over", func(t *testing.T, path, other string) bool {
		dbtest.SQLite(t, path, "PRAGMA wal_checkpoint(TRUNCATE)") // as if the application had exited
		dbtest.Run(t, "cp", other, path)
		return true
	}},
}

func removeDatabase(t *testing.T, path string) {
	t.Helper()
	dbtest.Run(t, "rm", "-f", path, path+"-wal", path+"-shm")
}

// An application can delete and recreate its database repeatedly, as a test suite does before each run, and
// gets an empty database each time. A node that joins later receives the last database.
func TestDatabaseRecreatedRepeatedly(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	dir := t.TempDir()
	n1, path := startPrimary(t, dir)
	for i := range 20 {
		// Delete only the main file, as an application would. The application expects no -wal file, because
		// SQLite normally removes it when the last connection closes. Here it remains, because lsnode keeps the
		// database open.
		testenv.Must(t, os.Remove(path))
		mode := []string{"delete", "wal"}[i%2]
		// SQLite would use the old wal-index for as long as another process holds it. The node releases it together with
		// the WAL, but may keep a descriptor of it that holds no lock.
		if mode == "wal" {
			n1.waitFor("the release of the WAL", func() bool { return !slices.Contains(openFiles(path), path+"-wal") })
		}
		made := dbtest.TrySQLite(path, fmt.Sprintf("PRAGMA journal_mode=%s; CREATE TABLE u(a); INSERT INTO u VALUES(%d)", mode, i))
		if made != mode {
			t.Fatalf("run %d makes its database: %q", i, made)
		}
		if got, want := dbtest.TrySQLite(path, "INSERT INTO u VALUES(-1); SELECT group_concat(a) FROM u"), fmt.Sprintf("%d,-1", i); got != want {
			t.Fatalf("run %d has %q, not %q", i, got, want)
		}
		// Vary the delay, so that the next deletion finds lsnode in different states.
		time.Sleep(time.Duration(i%4) * 100 * time.Millisecond)
	}
	n2 := startNonvoter(t, dir, n1)
	copied := filepath.Join(dir, "n2", "db", "app.db")
	n2.waitFor("the last run's rows", func() bool { return dbtest.TrySQLite(copied, "SELECT group_concat(a) FROM u") == "19,-1" })
}

// A file that replaces the primary's file never becomes the cluster's database. All nodes keep the original
// rows, and the replacement is quarantined.
func fileDisplaced(t *testing.T, w *trio) {
	for i, how := range displacements {
		primary := w.primary()
		dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES("+string(rune('1'+i))+"00)")
		rows := "SELECT group_concat(a) FROM (SELECT a FROM t WHERE a>=100 ORDER BY a)"
		want := dbtest.SQLite(t, primary.path, rows)
		other := filepath.Join(t.TempDir(), "other.db")
		dbtest.SQLite(t, primary.path, "VACUUM INTO '"+other+"'")
		dbtest.SQLite(t, other, "DELETE FROM t; INSERT INTO t VALUES(900)")
		quarantined := primary.database("app").Quarantined
		w.plannedElections++
		kept := how.do(t, primary.path, other)
		for _, n := range w.nodes {
			var has string
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("%s: %s has %q, want %q", how.name, n.cfg.Name, has, want)
				}
			})
			n.waitFor(how.name+": the rows on "+n.cfg.Name, func() bool {
				has = dbtest.TrySQLite(n.path, rows)
				return n.state("app").Served() && has == want
			})
		}
		if kept {
			primary.waitFor(how.name+": what was there in quarantine", func() bool { return primary.database("app").Quarantined > quarantined })
		}
		w.waitStable()
	}
}

// overwriteScript replaces text in a file, bypassing SQLite. It runs in another process because closing the
// file in this one would release the node's locks.
const overwriteScript = `import sys
with open(sys.argv[1], 'r+b') as f:
    at = f.read().index(sys.argv[2].encode())
    f.seek(at)
    f.write(sys.argv[3].encode())`

// pageChanged tests recovery from a corrupted page in the primary's database file. The primary must promptly
// give up its role, and every node must end up with the correct page.
//
// This must work even if readers see no damage because the WAL holds an intact copy of the page.
func pageChanged(t *testing.T, w *trio) {
	const read, copied = "BEGIN; SELECT count(*) FROM d;", "; PRAGMA wal_checkpoint(TRUNCATE)"
	dbtest.SQLite(t, w.primary().path, "CREATE TABLE d(a)")
	for i, how := range []struct {
		name string
		do   func(path, update string, one, two *dbtest.Application)
	}{
		{"at rest", func(path, update string, _, _ *dbtest.Application) { dbtest.SQLite(t, path, update+copied) }},
		{"beside a commit that is not copied", func(path, update string, one, two *dbtest.Application) {
			dbtest.SQLite(t, path, update+copied)
			two.Run(read)
			one.Insert(0)
		}},
		{"below the WAL", func(path, update string, one, two *dbtest.Application) {
			one.Run(read) // this reader prevents any checkpoint
			dbtest.SQLite(t, path, update)
			// Put the update above into both the database file and the WAL. To do so, start a reader and then
			// commit again. The reader makes the checkpoint stop after the update, and an incomplete checkpoint
			// does not reset the WAL.
			two.Run(read)
			one.Run("COMMIT;")
			one.Insert(0)
			dbtest.SQLite(t, path, "PRAGMA wal_checkpoint")
		}},
	} {
		primary, right, wrong := w.primary(), fmt.Sprintf("right%d", i), fmt.Sprintf("wrong%d", i)
		one, two := dbtest.NewApplication(t, primary.path), dbtest.NewApplication(t, primary.path)
		dbtest.SQLite(t, primary.path, "DELETE FROM d; INSERT INTO d VALUES('before')"+copied)
		how.do(primary.path, "UPDATE d SET a='"+right+"'", one, two)
		w.plannedElections++
		dbtest.Run(t, "python3", "-c", overwriteScript, primary.path, right, wrong)
		primary.waitFor(how.name+": another primary", func() bool { return primary.status().Role != api.RolePrimary })
		one.Quit()
		two.Quit()
		for _, n := range w.nodes {
			// A follower never lets the checkpoint truncate its WAL, so do not wait long for that.
			const query = "PRAGMA busy_timeout=200" + copied + "; SELECT a FROM d"
			n.waitFor(how.name+": the page on "+n.cfg.Name, func() bool {
				return n.state("app").Served() && strings.HasSuffix(dbtest.TrySQLite(n.path, query), right)
			})
		}
		w.waitStable()
	}
}

// If the sole voter's file is not a SQLite database at startup, the status reports the error.
func TestNoDatabaseAtTheStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n1, path := startPrimary(t, dir)
	n1.stop()
	testenv.Must(t, os.RemoveAll(path+"-wal"))
	testenv.Must(t, os.WriteFile(path, []byte(strings.Repeat("no database ", 1000)), 0o600))
	n1 = start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}})
	n1.waitFor("the reason", func() bool { return strings.Contains(n1.get("/v1/status"), `"error":"open `) })
}
