package engine

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// another returns a client with a new session on the same server and database.
func (c *client) another() *client { return &client{t: c.t, server: c.server, task: c.task} }

// application runs statements through a separate connection, as a local application would, and returns that
// connection.
func (c *client) application(statements string) *sql.DB {
	c.t.Helper()
	db, err := sql.Open("sqlite3", c.task.Path)
	if err != nil {
		c.t.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	c.t.Cleanup(func() { db.Close() })
	if _, err := db.Exec(statements); err != nil {
		c.t.Fatal(err)
	}
	return db
}

func (c *client) openConns() int {
	c.server.pool.mu.Lock()
	defer c.server.pool.mu.Unlock()
	return len(c.server.pool.open)
}

// Each client sees only its own pragma settings, last rowid and change counts, although clients share pooled
// connections. A client also keeps these values when it continues on another node.
func TestSessionsAreSeparate(t *testing.T) {
	a := newClient(t)
	b := a.another()
	const counters = "SELECT last_insert_rowid(), changes(), total_changes()"
	for range 2 {
		b.want("0 0 0", counters)
		a.want("2 2 2", counters)
		a.server = newServer(a.t)
	}
	a.server = b.server
	a.want("2 0 2", "DELETE FROM t WHERE id = 9", counters)
	for _, known := range knownSettings {
		read, value := "PRAGMA "+known.name, map[bool]string{true: "0", false: "1"}[known.initial == "1"]
		if known.name == "case_sensitive_like" {
			read = "SELECT 'a' NOT LIKE 'A'"
		}
		a.baton = ""
		a.want(known.initial, read)
		a.run("PRAGMA " + known.name + " = " + value)
		b.want(known.initial, read)
		a.want(value, read)
		moved := &client{t: t, server: newServer(t), task: a.task, baton: a.baton}
		moved.want(value, read)
	}
	a.want("", "PRAGMA case_sensitive_like = ON")
	// One client's case_sensitive_like must not leak to another client. The pragma redefines the LIKE function,
	// and SQLite does not allow the redefined function in an index expression. A leak would therefore make this
	// CREATE INDEX fail.
	b.want("", "CREATE INDEX o ON t(name LIKE 'o%')")
	b.want("", "DROP INDEX o")
	a.baton = ""
	a.want("1", "PRAGMA synchronous = OFF", "PRAGMA synchronous")
	a.want("wal", "PRAGMA journal_mode = WAL")
	a.want("", "PRAGMA query_only = ON")
	a.fails("SQLITE_READONLY", "readonly", "DELETE FROM t")
	b.want("1", "PRAGMA defer_foreign_keys = ON", "BEGIN", "DELETE FROM t", "PRAGMA defer_foreign_keys")
	b.want("0", "ROLLBACK", "PRAGMA defer_foreign_keys")
	b.baton = "s..x.journal_mode=delete,cache_size=1';DELETE FROM t;--,t=-1"
	b.want("2 -2000 wal", "SELECT count(*), (SELECT * FROM pragma_cache_size), (SELECT * FROM pragma_journal_mode) FROM t")
}

// Temporary objects last as long as the client's session, and no other client sees them.
func TestTemporaryObjects(t *testing.T) {
	for _, create := range []string{
		"CREATE TABLE temp.x(v)", "CREATE VIEW temp.x AS SELECT 1", "CREATE TRIGGER temp.x AFTER DELETE ON t BEGIN SELECT 1; END",
		"CREATE TEMP TABLE x(v)", "CREATE TEMP VIEW x AS SELECT 1", "CREATE TEMP TRIGGER x AFTER DELETE ON t BEGIN SELECT 1; END",
	} {
		a := newClient(t)
		const count = "SELECT count(*) FROM temp.sqlite_schema"
		a.want("1", create, count)
		a.another().want("0", count)
		if _, err := a.pipeline(hrana.Request{Type: "close"}); err != nil {
			t.Fatal(err)
		}
		a.want("0", count)
	}
}

// No pragma that a client may set is visible to the next client of the connection, in either schema.
func TestPragmasDoNotLeak(t *testing.T) {
	c := newClient(t)
	c.want("7", "PRAGMA analysis_limit = 7")
	c.another().want("0", "PRAGMA analysis_limit = none", "PRAGMA analysis_limit")
	invalid := c.another()
	invalid.want("5", "PRAGMA analysis_limit = 5", "PRAGMA analysis_limit = -1")
	c.want("7", "PRAGMA analysis_limit")
	invalid.want("5", "PRAGMA analysis_limit")
	for _, name := range c.names("SELECT name FROM pragma_pragma_list") {
		for _, pragma := range []string{"PRAGMA " + name, "PRAGMA temp." + name} {
			if pragma == "PRAGMA user_version" || pragma == "PRAGMA application_id" || strings.HasSuffix(name, "_list") {
				continue // These are shared, or list objects that SQLite creates on first use.
			}
			before := c.another().run(pragma)
			c.another().run(pragma + " = " + map[bool]string{true: "0", false: "1"}[before == "1"])
			if after := c.another().run(pragma); after != before {
				t.Errorf("%s: %q, and %q after another client has set it", pragma, before, after)
			}
		}
	}
	c.fails("SQLITE_AUTH", "schema_version", "PRAGMA temp.schema_version")
}

func TestDataVersionFollowsTheNodeAndTheSnapshot(t *testing.T) {
	c := newClient(t)
	for _, sql := range []string{"PRAGMA data_version", "PRAGMA main.DATA_VERSION", "SELECT * FROM pragma_data_version()"} {
		c.task.DataVersion = 70
		c.want("70", "BEGIN", "SELECT * FROM t", sql)
		c.task.DataVersion = 80
		c.want("70", sql)
		c.want("80", "COMMIT", sql)
	}
}

// The list of databases includes temp once the client itself has referred to it, on whichever connection.
func TestDatabaseListFollowsTheClient(t *testing.T) {
	const list = "SELECT group_concat(name) FROM pragma_database_list"
	c := newClient(t)
	c.want("0", "SELECT count(*) FROM temp.sqlite_schema")
	c.another().want("main", list)
	c.want("main,temp", list)
	c.server = newServer(c.t)
	c.want("main,temp", list)
}

// A stream that loses its temporary objects fails from then on, instead of using the tables that they hid.
func TestLostTemporaryObjects(t *testing.T) {
	for name, lose := range map[string]func(*client){
		"failover": func(c *client) { c.server = newServer(c.t) },
		"forget":   func(c *client) { c.server.Forget(c.task.Path) },
		"expiry": func(c *client) {
			id := hrana.ParseBaton(c.baton).Stream
			c.server.mu.Lock()
			since := c.server.streams[id].idleSince
			c.server.mu.Unlock()
			c.server.expire(id, since, streamTTL)
		},
		"eviction": func(c *client) {
			for range maxOpen {
				c.another().want("", "CREATE TEMP TABLE other(v)")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			c.task.Time = time.Hour
			t.Cleanup(func() { c.server.Forget("") })
			finished := c.another()
			finished.want("", "CREATE TEMP TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT)", "DROP TABLE t")
			c.want("0", "CREATE TEMP TABLE t(v)", "SELECT count(*) FROM t")
			lose(c)
			for _, sql := range []string{"SELECT count(*) FROM t", "DELETE FROM t", "DELETE FROM t"} {
				c.fails(hrana.TempLost, "reconnect", sql)
			}
			finished.server = c.server
			finished.want("2", "SELECT count(*) FROM t")
		})
	}
}

// Temporary objects that were created in a lost transaction are rolled back with it, so the stream stays usable.
func TestTemporaryObjectsOfLostTransaction(t *testing.T) {
	c := newClient(t)
	c.want("", "BEGIN", "CREATE TEMP TABLE t(v)")
	c.server = newServer(c.t)
	c.want("2", "ROLLBACK", "SELECT count(*) FROM t")
}

// A reader's temporary table on a follower outlasts a statement that would otherwise be retried on the primary.
func TestTemporaryObjectsOnFollower(t *testing.T) {
	c := newClient(t).another()
	c.task.Primary, c.task.Write = false, false
	c.want("", "CREATE TEMP TABLE copy AS SELECT * FROM t")
	c.fails("SQLITE_ERROR", "no such table", "SELECT * FROM missing")
	c.want("2", "SELECT count(*) FROM copy")
}

// A cached write that no longer compiles leaves changes() at the client's own value.
func TestChangesAfterOutdatedStatement(t *testing.T) {
	c := newClient(t)
	c.another().want("", "CREATE TABLE u(v)", "INSERT INTO u VALUES(1)", "DROP TABLE u")
	c.fails("SQLITE_ERROR", "no such table", "INSERT INTO u VALUES(1)")
	c.want("2", "SELECT changes()")
}

// A pooled connection and its cached statements follow schema changes made by other connections.
func TestSchemaChanges(t *testing.T) {
	c := newClient(t)
	c.want("1", "CREATE TABLE u(a)", "INSERT INTO u VALUES(1)", "SELECT * FROM u", "BEGIN", "COMMIT", "SELECT * FROM u")
	c.application("ALTER TABLE u ADD b DEFAULT 2")
	query := "SELECT * FROM u"
	results, err := c.pipeline(hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &query}})
	if err != nil || len(results[0].Response.Result.(*stmtResult).Cols) != 2 {
		t.Errorf("the columns of a cached statement: %+v, %v", results, err)
	}
	c.application("ALTER TABLE u ADD c")
	c.want("", "BEGIN", "INSERT INTO u VALUES(1, 2, 3)", "COMMIT")
	c.application("DROP TABLE u")
	c.want("", "CREATE TABLE u(a)")
	c.task.Primary = false
	c.want("", query)
	c.application("DROP TABLE u")
	if got := c.run(query); got != errNeedsPrimary.Error() {
		t.Errorf("a cached statement that no longer compiles on a follower: %q", got)
	}
}

func TestReplacedFile(t *testing.T) {
	c, other := newClient(t), newClient(t)
	other.want("", "DELETE FROM t")
	other.server.Forget("")
	c.want("2", "SELECT count(*) FROM t")
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Rename(other.task.Path+suffix, c.task.Path+suffix); err != nil {
			t.Fatal(err)
		}
	}
	c.want("0", "SELECT count(*) FROM t")
	if err := os.Remove(c.task.Path); err != nil {
		t.Fatal(err)
	}
	c.fails("SQLITE_CANTOPEN", "unable to open", "SELECT count(*) FROM t")
}

// A connection is not reused if it has read the database while the header marked the file read-only (fenced).
// Such a connection cannot write even after the mark is removed.
func TestFencedConnection(t *testing.T) {
	c := newClient(t)
	mark := func(version byte) { // A write version above 2 makes SQLite treat the file as read-only.
		f, err := os.OpenFile(c.task.Path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte{version}, 18); err != nil {
			t.Fatal(err)
		}
	}
	c.server.Forget("")
	c.application("PRAGMA wal_checkpoint(TRUNCATE)")
	mark(3)
	if got := c.run("DELETE FROM t"); got != errNeedsPrimary.Error() {
		t.Errorf("a write to a fenced file: %q", got)
	}
	if _, err := c.pipeline(executeAll("SELECT count(*) FROM t", "BEGIN IMMEDIATE", "COMMIT").Requests...); err != errNeedsPrimary {
		t.Errorf("an empty write transaction on a fenced file: %v", err)
	}
	c.want("2", "SELECT count(*) FROM t")
	mark(2)
	c.want("0", "BEGIN", "DELETE FROM t", "COMMIT", "SELECT count(*) FROM t")
}

// Idle connections are reused, do not block checkpoints, are bounded in number and are closed after a while.
func TestIdleConnections(t *testing.T) {
	testenv.Extended(t, "is slow")
	c := newClient(t)
	c.want("1\n2", "SELECT 1", "SELECT id FROM t ORDER BY id")
	if n := c.openConns(); n > 1 {
		t.Errorf("%d connections for one client", n)
	}
	var busy, frames, done int
	if err := c.application("SELECT 1").QueryRow("PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &done); err != nil || busy != 0 {
		t.Errorf("checkpoint: busy %d, %v", busy, err)
	}
	if c.server.Forget(c.task.Path); c.openConns() != 0 {
		t.Error("Forget left a connection open")
	}
	dir := t.TempDir()
	for i := range maxIdle + 10 {
		c.task.Path = filepath.Join(dir, fmt.Sprint(i))
		if err := os.WriteFile(c.task.Path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		c.want("1", "SELECT 1")
	}
	if n := c.openConns(); n > maxIdle {
		t.Errorf("%d idle connections", n)
	}
	testenv.Eventually(t, "all connections are closed", func() bool { return c.openConns() == 0 })
}

// Canceling a request interrupts its running statement. The next request on the same pooled connection runs
// normally.
func TestCancel(t *testing.T) {
	c := newClient(t)
	c.task.Time = time.Hour
	const count = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %d) SELECT count(*) FROM n"
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	out, err := c.server.Execute(ctx, c.task, executeAll(fmt.Sprintf(count, -1), "DELETE FROM t"), nil)
	if err != nil || out.Answer.Results[0].Error == nil || out.Commits != 0 {
		t.Fatalf("%+v, %v", out, err)
	}
	c.want("1000", fmt.Sprintf(count, 1000))
}

// executeAll returns a pipeline with an execute request for each statement.
func executeAll(statements ...string) *hrana.Pipeline {
	p := new(hrana.Pipeline)
	for _, sql := range statements {
		p.Requests = append(p.Requests, hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}})
	}
	return p
}

// BenchmarkExecute measures single statements in a schema of 40 tables and 40 indexes.
func BenchmarkExecute(b *testing.B) {
	task := worker.Task{Path: filepath.Join(b.TempDir(), "app.db"), Primary: true, Write: true, Limits: limits}
	if err := makeWAL(task.Path); err != nil {
		b.Fatal(err)
	}
	s := NewServer()
	run := func(b *testing.B, p *hrana.Pipeline) {
		out, err := s.Execute(b.Context(), task, p, nil)
		if err != nil || out.Answer.Results[0].Error != nil {
			b.Fatal(err, out)
		}
		out.Release()
	}
	for i := range 40 {
		run(b, executeAll(fmt.Sprintf("CREATE TABLE t%d(id INTEGER PRIMARY KEY, v)", i),
			fmt.Sprintf("CREATE INDEX i%d ON t%[1]d(v)", i), fmt.Sprintf("INSERT INTO t%d VALUES(1, 'one')", i)))
	}
	for _, sql := range []string{"SELECT * FROM t7 WHERE id = 1", "INSERT INTO t7(v) VALUES('x')"} {
		p := executeAll(sql)
		p.Requests = append(p.Requests, hrana.Request{Type: "close"})
		b.Run(strings.Fields(sql)[0], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				run(b, p)
			}
		})
	}
}

// The SQL engine reports how many commits a request made, so that the node knows whether to wait for a quorum
// before responding. That count must be right even if the database is not in WAL mode.
func TestCommitWithoutWAL(t *testing.T) {
	c := newClient(t)
	c.task.Path += ".plain"
	c.application("CREATE TABLE plain(a)")
	c.want("delete", "PRAGMA journal_mode")
	for _, statements := range [][]string{{"INSERT INTO plain VALUES(1)"}, {"BEGIN", "INSERT INTO plain VALUES(2)", "COMMIT"}} {
		if c.want("", statements...); c.commits != 1 {
			t.Errorf("%q: %d commits, want 1", statements, c.commits)
		}
	}
}
