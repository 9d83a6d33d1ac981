package once

import (
	"crypto/sha256"
	"database/sql"
	"path/filepath"
	"testing"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestHashingKeepsTheLocksOfALiveDatabase(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	db, err := sql.Open("sqlite3", path+"?_journal_mode=WAL")
	testenv.Must(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE t(x)")
	testenv.Must(t, err)
	h := hasher{sum: sha256.New(), portable: sha256.New(), visited: map[string]bool{}}
	testenv.Must(t, h.add(filepath.Dir(path)))
	if !testenv.HoldsPOSIXLock(path) {
		t.Error("the connection has lost its lock")
	}
}
