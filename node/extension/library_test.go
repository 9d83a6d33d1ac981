package extension

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/extension/native"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// asked is a node that can lose its role and have it again, also while it is asked.
type asked struct {
	memory
	mu     sync.Mutex
	closed int64 // when it had its role again last; guarded by mu
	next   func() error
	role   api.Role
	roles  atomic.Int64 // how often it was asked for that
}

// errNoMajority is why a node can't confirm a commit.
var errNoMajority = errors.New("no majority")

func (a *asked) Status(context.Context) api.Status {
	a.roles.Add(1)
	return api.Status{Role: a.role}
}

func (a *asked) Confirm(_ context.Context, _ string, begun int64) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed > begun {
		return "", ErrUnknowable
	}
	if next := a.next; next != nil {
		a.next = nil
		return place.Bookmark(), next()
	}
	return place.Bookmark(), nil
}

// lapse has the node lose its role, and be primary again.
func (a *asked) lapse() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = dbfile.Clock()
}

// then has something happen while the next commit is confirmed.
func (a *asked) then(next func() error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next = next
}

// library is lsnode.so.
var library = sync.OnceValues(func() ([]byte, error) { return native.Compile(context.Background()) })

// answers has a node answer for a database until the test ends.
func answers(t *testing.T, node Node, path string) {
	t.Helper()
	s, err := Listen(node, filepath.Base(path), path, NewRoom())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// installed writes lsnode.so into a file.
func installed(t *testing.T) (path string) {
	t.Helper()
	built, err := library()
	if errors.Is(err, native.ErrNoCompiler) {
		t.Skip(err)
	}
	path = filepath.Join(t.TempDir(), "lsnode.so")
	if err := errors.Join(err, os.WriteFile(path, built, 0o755)); err != nil {
		t.Fatal(err)
	}
	return path
}

// connect opens a connection that has lsnode.so.
func connect(t *testing.T, path string) *sql.Conn {
	t.Helper()
	pool := sql.OpenDB(connector{path: path, driver: &sqlite3.SQLiteDriver{Extensions: []string{installed(t)}}})
	t.Cleanup(func() { pool.Close() })
	db, err := pool.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// attached connects to one database with a table a, and has another one attached with a table b.
func attached(t *testing.T, node Node) (db *sql.Conn, first, second string) {
	t.Helper()
	dir := t.TempDir()
	first, second = filepath.Join(dir, "first"), filepath.Join(dir, "second")
	answers(t, node, first)
	answers(t, node, second)
	db = connect(t, first)
	run(t, db, "ATTACH '"+second+"' AS second", "CREATE TABLE a(x)", "CREATE TABLE second.b(x)")
	return db, first, second
}

type connector struct {
	path   string
	driver driver.Driver
}

func (c connector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.path) }
func (c connector) Driver() driver.Driver                        { return c.driver }

func run(t *testing.T, db *sql.Conn, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := db.ExecContext(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

// refuses fails the test unless a statement ends with an error that isn't SQLite's own.
func refuses(t *testing.T, db *sql.Conn, why, statement string) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), statement); err == nil {
		t.Errorf("%s: %s succeeds", why, statement)
	}
}

const both = "BEGIN; INSERT INTO a VALUES(1); INSERT INTO second.b VALUES(1); COMMIT"

// No commit is confirmed that was made before the node lost its role, however much later it is
// asked for.
func TestCommitBeforeLapse(t *testing.T) {
	node := &asked{}
	db, _, _ := attached(t, node)
	run(t, db, both)

	node.then(func() error { node.closed = dbfile.Clock(); return nil })
	refuses(t, db, "the node lapses between the waits for two databases", both)
	run(t, db, both)

	rows, err := db.QueryContext(t.Context(), "INSERT INTO a VALUES(2), (3) RETURNING x")
	if err != nil || !rows.Next() || rows.Close() != nil {
		t.Fatal(err)
	}
	node.lapse()
	refuses(t, db, "a statement was left before its end, and the node lapsed", "SELECT 1 WHERE 0")
	run(t, db, "SELECT 1 WHERE 0", both)
}

// What a backup into the database has committed, without a statement of its own, is waited for at the
// end of the next one, and not confirmed if the node has lost its role since.
func TestBackupIntoDatabase(t *testing.T) {
	node := &asked{}
	db, _, _ := attached(t, node)
	from := connect(t, filepath.Join(t.TempDir(), "other"))
	run(t, from, "CREATE TABLE c(x)")
	backup := func() {
		t.Helper()
		err := from.Raw(func(from any) error {
			return db.Raw(func(to any) error {
				b, err := to.(*sqlite3.SQLiteConn).Backup("main", from.(*sqlite3.SQLiteConn), "main")
				if err != nil {
					return err
				}
				_, err = b.Step(-1)
				return errors.Join(err, b.Finish())
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	backup()
	waited := false
	node.then(func() error { waited = true; return nil })
	run(t, db, "SELECT 1 WHERE 0")
	if !waited {
		t.Error("the next statement doesn't wait for the backup")
	}
	backup()
	node.lapse()
	refuses(t, db, "the node lapsed after a backup", "SELECT 1 WHERE 0")
	run(t, db, "SELECT 1 WHERE 0")
}

// An application's error log has nothing of a load, be it the first or the second one.
func TestLoadLogsNothing(t *testing.T) {
	shell, err := exec.LookPath("sqlite3")
	if err != nil {
		t.Skip(err)
	}
	load := ".load " + installed(t)
	said, err := exec.Command(shell, "-cmd", ".log stdout", "-cmd", load, "-cmd", load, ":memory:", "SELECT lsnode_error() IS NULL").CombinedOutput()
	if string(said) != "1\n" || err != nil {
		t.Errorf("%v: %s", err, said)
	}
}

// untraced commits to two databases on a connection whose trace callback is the application's.
const untraced = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.enable_load_extension(True)
db.load_extension(sys.argv[3])
db.execute("ATTACH ? AS second", [sys.argv[2]])
db.set_trace_callback(lambda sql: None)
for sql in sys.argv[4].split(";"):
	try:
		db.execute(sql)
	except sqlite3.DatabaseError as e:
		print(e)
`

// The same holds where SQLite tells lsnode.so of no statement.
func TestUntracedCommit(t *testing.T) {
	if exec.Command("/usr/bin/python3", "-c", "import sqlite3; sqlite3.Connection.enable_load_extension").Run() != nil {
		t.Skip("no Python here has an SQLite that takes extensions")
	}
	node := &asked{}
	_, first, second := attached(t, node)
	commit := func(want string) {
		t.Helper()
		said, err := exec.Command("/usr/bin/python3", "-c", untraced, first, second, installed(t), both+"; INSERT INTO second.b VALUES(1); "+both).CombinedOutput()
		if string(said) != want || err != nil {
			t.Errorf("%q, want %q: %v", said, want, err)
		}
	}
	commit("")
	node.then(func() error { node.closed = dbfile.Clock(); return nil })
	commit("warning message\n")
}

// lsnode_sync speaks for all databases of the connection, and doesn't change its mind.
func TestSyncOfAttached(t *testing.T) {
	node := &asked{}
	db, _, _ := attached(t, node)
	const ask = "SELECT lsnode_sync()"
	for name, commit := range map[string]func(){
		"nothing was waited for": func() {
			run(t, db, "SELECT lsnode_commit_waits('no')", "INSERT INTO second.b VALUES(1)", "SELECT lsnode_commit_waits('majority')")
		},
		"the first one was not confirmed, and nobody asked for the second": func() {
			node.then(func() error { return errNoMajority })
			refuses(t, db, "without a majority", both)
		},
	} {
		commit()
		run(t, db, ask)
		commit()
		node.lapse()
		refuses(t, db, name, ask)
		refuses(t, db, name+", once more", ask)
		run(t, db, both, ask)
	}
}

// A database that an application makes is in WAL mode before its first commit, as SQLite tells of
// others' commits only, unless it is none of this node's to write to. What the application has
// chosen for it stays.
func TestNewDatabase(t *testing.T) {
	for _, tt := range []struct {
		name  string
		role  api.Role // empty: there is no node
		first []string
		want  string
	}{
		{"primary", api.RolePrimary, []string{"CREATE TABLE t(x)"}, "wal"},
		{"primary, transaction", api.RolePrimary, []string{"BEGIN; SELECT * FROM sqlite_schema; CREATE TABLE t(x); COMMIT"}, "wal"},
		{"primary, lock", api.RolePrimary, []string{"BEGIN IMMEDIATE; CREATE TABLE t(x); COMMIT"}, "wal"},
		{"primary, nothing waits", api.RolePrimary, []string{"SELECT lsnode_commit_waits('no')", "CREATE TABLE t(x)"}, "delete"},
		{"follower", api.RoleFollower, []string{"CREATE TABLE t(x)"}, "delete"},
		{"nobody's", "", []string{"CREATE TABLE t(x)"}, "delete"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			node := &asked{role: tt.role}
			path := filepath.Join(t.TempDir(), "new")
			if tt.role != "" {
				answers(t, node, path)
			}
			db := connect(t, path)
			run(t, db, "PRAGMA page_size = 8192", "PRAGMA auto_vacuum = 2", "PRAGMA encoding = 'UTF-16le'")
			var waited bool
			node.then(func() error { waited = true; return nil })
			run(t, db, tt.first...)
			if want := tt.want == "wal"; waited != want {
				t.Errorf("the first commit was waited for: %v", waited)
			}
			for pragma, want := range map[string]string{
				"journal_mode": tt.want, "page_size": "8192", "auto_vacuum": "2", "encoding": "UTF-16le", "integrity_check": "ok",
			} {
				var got string
				if err := db.QueryRowContext(t.Context(), "PRAGMA "+pragma).Scan(&got); err != nil || got != want {
					t.Errorf("%s is %q, want %q: %v", pragma, got, want, err)
				}
			}
		})
	}
}
