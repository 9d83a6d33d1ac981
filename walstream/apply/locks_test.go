package apply_test

import (
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

func TestRefusedCreateKeepsThisProcessesLocks(t *testing.T) {
	for name, statements := range map[string]string{
		"an empty file":           "PRAGMA journal_mode=MEMORY; BEGIN IMMEDIATE",
		"of a placeholder's size": "PRAGMA page_size=512; PRAGMA journal_mode=WAL; CREATE TABLE t(x)",
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "app.db")
			db, err := sql.Open("sqlite3", path)
			testenv.Must(t, err)
			defer db.Close()
			_, err = db.Exec(statements)
			testenv.Must(t, err)
			_, first := newSource(t, 4096, "CREATE TABLE t(x)")
			for range 2 {
				if err := apply.Create(t.Context(), path, &first.Header, first.Pages, apply.CreateOptions{}); !errors.Is(err, apply.ErrExists) {
					t.Fatalf("Create() = %v, want %v", err, apply.ErrExists)
				}
				if !testenv.HoldsPOSIXLock(path) {
					t.Fatal("the connection has lost its lock")
				}
			}
		})
	}
}
