package extension

import (
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// denyActions installs an authorizer on db that denies the given actions.
func denyActions(t *testing.T, db *sql.Conn, actions ...int) {
	t.Helper()
	err := db.Raw(func(c any) error {
		c.(*sqlite3.SQLiteConn).RegisterAuthorizer(func(action int, _, _, _ string) int {
			for _, a := range actions {
				if action == a {
					return sqlite3.SQLITE_DENY
				}
			}
			return sqlite3.SQLITE_OK
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// setWriteVersion sets the write version in a database header, as a node does to block (fence) or allow
// writes. The caller keeps f open, because closing it would release SQLite's POSIX locks.
func setWriteVersion(t *testing.T, f *os.File, version byte) {
	t.Helper()
	if _, err := f.WriteAt([]byte{version}, 18); err != nil {
		t.Fatal(err)
	}
}

// A connection that was opened on a read-only replica can write once the replica becomes writable. This must
// work even if the application's SQLite authorizer denies all PRAGMA statements. The test also checks that the
// SQLite extension lsnode.so does not query the node's role for these writes.
func TestPragmasForbidden(t *testing.T) {
	testenv.Extended(t, "is slow")
	node := &scriptedNode{role: api.RolePrimary}
	path := filepath.Join(t.TempDir(), "app")
	startServer(t, node, path)
	run(t, connect(t, path), "CREATE TABLE t(x)", "PRAGMA wal_checkpoint(TRUNCATE)")
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	setWriteVersion(t, f, 76)
	db := connect(t, path)
	denyActions(t, db, sqlite3.SQLITE_PRAGMA)
	mustFail(t, db, "the copy is closed", "INSERT INTO t VALUES(1)")
	setWriteVersion(t, f, 2)
	run(t, connect(t, path), "INSERT INTO t VALUES(2)") // A commit on another connection makes db reread the file header.
	roles := node.roles.Load()
	run(t, db, "INSERT INTO t VALUES(3)", "INSERT INTO t VALUES(4)")
	if asked := node.roles.Load() - roles; asked > 0 {
		t.Errorf("two writes have asked for the node's role %d times", asked)
	}
}

// When a commit does not reach a quorum, the error message must say why. The SQLite error code alone does not
// tell a go-sqlite3 user.
//
// The extension lsnode.so sets the message by calling an SQL function that fails with the desired text. An
// application can forbid SQL functions. Even then, the commit must not fail with a misleading "not authorized".
func TestUnconfirmedText(t *testing.T) {
	node := &scriptedNode{}
	db, _, _ := attached(t, node)
	unconfirmed := func() string {
		t.Helper()
		node.onNextConfirm(func() error { return errNoMajority })
		_, err := db.ExecContext(t.Context(), "INSERT INTO a VALUES(1)")
		if err == nil {
			t.Fatal("a commit that no majority has succeeds")
		}
		return err.Error()
	}
	if got, want := unconfirmed(), "committed here, but not confirmed: "+errNoMajority.Error(); got != want {
		t.Errorf("the commit fails with %q, want %q", got, want)
	}
	run(t, db, "INSERT INTO a VALUES(1)")
	denyActions(t, db, sqlite3.SQLITE_FUNCTION)
	if got := unconfirmed(); strings.Contains(got, "authorized") {
		t.Errorf("with functions forbidden the commit fails with %q", got)
	}
}

// droppingScript is a Python script that drops an unread RETURNING cursor while it raises an exception. The connection has
// an authorizer and a progress handler. The script prints the exception's name and the number of committed rows.
const droppingScript = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE t(x)")
db.enable_load_extension(True)
db.load_extension(sys.argv[2])
db.set_authorizer(lambda *_: sqlite3.SQLITE_OK)
db.set_progress_handler(lambda: 0, 1)
try:
	[db.execute("INSERT INTO t VALUES(1), (2) RETURNING x"), 1 / 0]
except Exception as e:
	print(type(e).__name__, *db.execute("SELECT count(*) FROM t").fetchone())
`

func TestConfirmedResetKeepsPythonsException(t *testing.T) {
	testenv.Extended(t, "starts a process")
	node := &scriptedNode{}
	var waited atomic.Bool
	node.onNextConfirm(func() error { waited.Store(true); return nil })
	path := filepath.Join(t.TempDir(), "app")
	startServer(t, node, path)
	got := runProgram(t, testenv.Python(t), "-c", droppingScript, path, installLibrary(t))
	if want := "ZeroDivisionError 2\n"; got != want {
		t.Errorf("the script printed %q, want %q", got, want)
	}
	if !waited.Load() {
		t.Error("the write did not wait")
	}
}
