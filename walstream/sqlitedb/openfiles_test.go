package sqlitedb

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Options.Shared protects the locks of an application that runs in the same process as lsnode. The application
// starts a read transaction, and lsnode then closes the database. With the option set, the reader must keep its
// lock and block another process's checkpoint.
func TestSharedKeepsTheApplicationsLocks(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	for _, shared := range []bool{true, false} {
		path := filepath.Join(t.TempDir(), "app.db")
		app, err := sql.Open("sqlite3", path+"?_journal_mode=WAL")
		if err != nil {
			t.Fatal(err)
		}
		defer app.Close()
		if _, err := app.Exec("CREATE TABLE t(a); INSERT INTO t VALUES(1)"); err != nil {
			t.Fatal(err)
		}
		db, err := Open(t.Context(), path, Options{Shared: shared})
		if err != nil {
			t.Fatal(err)
		}
		reading, err := app.Begin()
		if err != nil {
			t.Fatal(err)
		}
		var n int
		if err := reading.QueryRow("SELECT count(*) FROM t").Scan(&n); err != nil || n != 1 {
			t.Fatalf("%d, %v", n, err)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		other := func(statement string) string {
			out, err := exec.Command("sqlite3", path, statement).CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", statement, err, out)
			}
			return strings.TrimSpace(string(out))
		}
		other("INSERT INTO t VALUES(2)")
		// A result that starts with "1|" means that the checkpoint was blocked.
		blocked := strings.HasPrefix(other("PRAGMA wal_checkpoint(RESTART)"), "1|")
		if blocked != shared {
			t.Errorf("shared %v: a checkpoint was held up by the reader: %v", shared, blocked)
		}
		if err := reading.Rollback(); err != nil {
			t.Fatal(err)
		}
		if !shared {
			continue
		}
		again, err := Open(t.Context(), path, Options{Shared: true})
		if err != nil {
			t.Fatal(err)
		}
		if again.main != db.main || again.wal != db.wal || again.shm != db.shm {
			t.Error("the descriptors were not reused")
		}
		if err := again.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// If stat fails on a shared file, the file must stay referenced, so that the garbage collector does not close it.
func TestFileStaysReferencedIfStatFails(t *testing.T) {
	f, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil { // Stat fails on a closed file.
		t.Fatal(err)
	}
	if err := (&DB{shared: true}).closeFile(f); err == nil {
		t.Error("closeFile reports no error")
	}
	leaked.Lock()
	defer leaked.Unlock()
	if !slices.Contains(leaked.files, f) {
		t.Error("the file is not referenced")
	}
}
