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

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// scriptedNode is a fake node that can lose and regain the primary role, even during a request.
type scriptedNode struct {
	stubNode
	mu         sync.Mutex
	regainedAt int64 // dbfile.Clock time at which the node last became primary again; guarded by mu.
	next       func() error
	role       api.Role
	// roles counts the calls to Status, which the SQLite extension uses to ask for the node's role.
	roles atomic.Int64
}

// errNoMajority is the fake node's error for a commit that it cannot confirm.
var errNoMajority = errors.New("no majority")

func (a *scriptedNode) Status(context.Context) api.Status {
	a.roles.Add(1)
	return api.Status{Role: a.role}
}

func (a *scriptedNode) Confirm(_ context.Context, _ string, begun int64) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.regainedAt > begun {
		return "", ErrUnknowable
	}
	if next := a.next; next != nil {
		a.next = nil
		return testPos.Bookmark(), next()
	}
	return testPos.Bookmark(), nil
}

// lapse simulates losing the primary role and regaining it.
func (a *scriptedNode) lapse() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.regainedAt = dbfile.Clock()
}

// onNextConfirm sets a callback to run once, in the next Confirm call that would otherwise succeed. That call
// returns the callback's error.
func (a *scriptedNode) onNextConfirm(next func() error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.next = next
}

// library compiles lsnode.so once and returns its bytes.
var library = sync.OnceValues(func() ([]byte, error) { return native.Compile(context.Background()) })

// startServer serves the socket of the database at path until the test ends.
func startServer(t *testing.T, node Node, path string) {
	t.Helper()
	s, err := Listen(node, filepath.Base(path), path, NewConnLimiter())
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

// installLibrary writes lsnode.so to a temporary file and returns its path. It skips the test if there is no
// C compiler.
func installLibrary(t *testing.T) (path string) {
	t.Helper()
	built, err := library()
	if errors.Is(err, native.ErrNoCompiler) {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	path = filepath.Join(t.TempDir(), "lsnode.so")
	if err := errors.Join(err, os.WriteFile(path, built, 0o755)); err != nil {
		t.Fatal(err)
	}
	return path
}

// connect opens a connection with lsnode.so loaded.
func connect(t *testing.T, path string) *sql.Conn {
	t.Helper()
	pool := sql.OpenDB(connector{path: path, driver: &sqlite3.SQLiteDriver{Extensions: []string{installLibrary(t)}}})
	t.Cleanup(func() { pool.Close() })
	db, err := pool.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// attached opens a database with table a and attaches a second one with table b.
func attached(t *testing.T, node Node) (db *sql.Conn, first, second string) {
	t.Helper()
	dir := t.TempDir()
	first, second = filepath.Join(dir, "first"), filepath.Join(dir, "second")
	startServer(t, node, first)
	startServer(t, node, second)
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

// mustFail fails the test if statement succeeds.
func mustFail(t *testing.T, db *sql.Conn, why, statement string) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), statement); err == nil {
		t.Errorf("%s: %s succeeds", why, statement)
	}
}

const both = "BEGIN; INSERT INTO a VALUES(1); INSERT INTO second.b VALUES(1); COMMIT"

// The node briefly loses the primary role after a local commit, before a quorum has confirmed it. The
// application must get an error, because a failover in that interval could have lost the commit.
func TestCommitBeforeLapse(t *testing.T) {
	node := &scriptedNode{}
	db, _, _ := attached(t, node)
	run(t, db, both)

	node.onNextConfirm(func() error { node.regainedAt = dbfile.Clock(); return nil })
	mustFail(t, db, "the node lapses between the waits for two databases", both)
	run(t, db, both)
}

// A write made with SQLite's backup API must reach a quorum like any other commit. The backup call cannot wait
// for the quorum, so the connection's next statement waits instead.
//
// That statement must fail if a failover may have lost the write in the meantime.
func TestBackupIntoDatabase(t *testing.T) {
	node := &scriptedNode{}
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
	var waited atomic.Bool
	node.onNextConfirm(func() error { waited.Store(true); return nil })
	run(t, db, "SELECT 1 WHERE 0")
	if !waited.Load() {
		t.Error("the next statement doesn't wait for the backup")
	}
	backup()
	node.lapse()
	mustFail(t, db, "the node lapsed after a backup", "SELECT 1 WHERE 0")
	run(t, db, "SELECT 1 WHERE 0")
}

// TestLoadLogsNothing checks that loading the extension, once or twice, writes nothing to SQLite's error
// log.
func TestLoadLogsNothing(t *testing.T) {
	shell, err := exec.LookPath("sqlite3")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs sqlite3")
	}
	load := ".load " + installLibrary(t)
	output, err := exec.Command(shell, "-cmd", ".log stdout", "-cmd", load, "-cmd", load, ":memory:", "SELECT lsnode_error() IS NULL").CombinedOutput()
	if string(output) != "1\n" || err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

// untraced is a Python script that runs SQL on two databases with lsnode.so loaded. It overrides the SQLite
// trace callback that lsnode.so uses to see statements start and end.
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

// A commit must fail if the node briefly loses the primary role during it. To detect that, lsnode.so needs the
// commit's start time, which it normally gets from SQLite's trace callback. Detection must also work if the
// application replaces that callback.
func TestUntracedCommit(t *testing.T) {
	python := testenv.Python(t)
	node := &scriptedNode{}
	_, first, second := attached(t, node)
	commit := func(want string) {
		t.Helper()
		output, err := exec.Command(python, "-c", untraced, first, second, installLibrary(t), both+"; INSERT INTO second.b VALUES(1); "+both).CombinedOutput()
		if string(output) != want || err != nil {
			t.Errorf("%q, want %q: %v", output, want, err)
		}
	}
	commit("")
	node.onNextConfirm(func() error { node.regainedAt = dbfile.Clock(); return nil })
	commit("warning message\n")
}

// The SQL function lsnode_sync() waits for a quorum to have the connection's commits, including those in
// attached databases. If a failover may have lost them, the function fails, even when retried. It succeeds
// again once the connection has made a new commit.
func TestSyncOfAttached(t *testing.T) {
	node := &scriptedNode{}
	db, _, _ := attached(t, node)
	const ask = "SELECT lsnode_sync()"
	for name, commit := range map[string]func(){
		"nothing was waited for": func() {
			run(t, db, "SELECT lsnode_commit_waits('no')", "INSERT INTO second.b VALUES(1)", "SELECT lsnode_commit_waits('majority')")
		},
		"the first one was not confirmed, and nobody asked for the second": func() {
			node.onNextConfirm(func() error { return errNoMajority })
			mustFail(t, db, "without a majority", both)
		},
	} {
		commit()
		run(t, db, ask)
		commit()
		node.lapse()
		mustFail(t, db, name, ask)
		mustFail(t, db, name+", once more", ask)
		run(t, db, both, ask)
	}
}

// On the primary, the SQLite extension lsnode.so switches a new database to WAL mode, because it can wait for
// replication only in that mode. The switch preserves the page size, auto_vacuum and encoding settings.
//
// The journal mode must stay unchanged in each of these cases:
//   - The node is a follower.
//   - The application has turned waiting off with lsnode_commit_waits('no').
//   - No node serves the database, and the extension has its default settings.
func TestNewDatabase(t *testing.T) {
	for _, tt := range []struct {
		name  string
		role  api.Role // empty if there is no node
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
			node := &scriptedNode{role: tt.role}
			path := filepath.Join(t.TempDir(), "new")
			if tt.role != "" {
				startServer(t, node, path)
			}
			db := connect(t, path)
			run(t, db, "PRAGMA page_size = 8192", "PRAGMA auto_vacuum = 2", "PRAGMA encoding = 'UTF-16le'")
			var waited atomic.Bool
			node.onNextConfirm(func() error { waited.Store(true); return nil })
			run(t, db, tt.first...)
			if want := tt.want == "wal"; waited.Load() != want {
				t.Errorf("the first commit was waited for: %v", waited.Load())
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

// Commits wait for replication even if the application has defined its own SQL function named lsnode_role,
// which clashes with a function of lsnode.so.
func TestLoadWithFunctionOfSameName(t *testing.T) {
	testenv.Extended(t, "is slow")
	node := &scriptedNode{role: api.RolePrimary}
	path := filepath.Join(t.TempDir(), "app")
	startServer(t, node, path)
	opened, err := (&sqlite3.SQLiteDriver{}).Open(path + "?_journal_mode=WAL")
	if err != nil {
		t.Fatal(err)
	}
	c := opened.(*sqlite3.SQLiteConn)
	defer c.Close()
	if err := errors.Join(c.RegisterFunc("lsnode_role", func() string { return "primary" }, true),
		c.LoadExtension(installLibrary(t), "sqlite3_lsnode_init")); err != nil {
		t.Fatal(err)
	}
	waited := new(atomic.Bool)
	node.onNextConfirm(func() error { waited.Store(true); return nil })
	if _, err := c.Exec("CREATE TABLE t(x)", nil); err != nil || !waited.Load() {
		t.Errorf("the commit did not wait for the node: %v", err)
	}
}
