package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// limits are a node's default limits.
var limits = worker.Limits{Idle: 2 * time.Second, Time: 10 * time.Second, Memory: 256 << 20}

// client sends SQL requests to a Server, as the node does.
type client struct {
	t       *testing.T
	server  *Server
	task    worker.Task
	baton   string
	commits int // commits made by the last call to the pipeline method
}

// newClient returns a client for a new database that has a table t with two rows.
// newServer returns a server whose connections are closed with the test, because they would count against the heap limits
// of later tests.
func newServer(t *testing.T) *Server {
	s := NewServer()
	t.Cleanup(func() {
		s.mu.Lock()
		idle := map[string]time.Time{}
		for id, st := range s.streams {
			idle[id] = st.idleSince
		}
		s.mu.Unlock()
		for id, since := range idle {
			s.expire(id, since, 0)
		}
		s.Forget("")
	})
	return s
}

func newClient(t *testing.T) *client {
	t.Helper()
	path := filepath.Join(t.TempDir(), "app.db")
	c := &client{t: t, server: newServer(t), task: worker.Task{Node: "n1", Path: path, Primary: true, Write: true, Limits: limits}}
	touch(t, path)
	c.want("", "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE, at datetime)", "INSERT INTO t VALUES(1, 'one', 'soon'), (2, 'two', NULL)")
	return c
}

// touch creates an empty database in WAL mode, the mode that a node uses.
func touch(t *testing.T, path string) {
	t.Helper()
	if err := makeWAL(path); err != nil {
		t.Fatal(err)
	}
}

// pipeline sends the requests to the server as one message, continuing the client's session.
func (c *client) pipeline(requests ...hrana.Request) ([]hrana.Result, error) {
	c.t.Helper()
	answer, commits, err := c.server.Run(context.Background(), c.task, &hrana.Pipeline{Baton: c.baton, Requests: requests})
	c.commits = commits
	if err != nil {
		return nil, err
	}
	if c.baton = ""; answer.Baton != nil {
		c.baton = *answer.Baton
	}
	return answer.Results, nil
}

func (e encodedRows) decode(t *testing.T) [][]hrana.Value {
	t.Helper()
	text, _ := e.MarshalJSON()
	rows, err := hrana.Unmarshal[[][]hrana.Value](text)
	if err != nil {
		t.Errorf("%.100s: %v", text, err)
	}
	return *rows
}

// run runs one statement and returns its rows as text, or its error.
func (c *client) run(sql string, args ...any) string {
	c.t.Helper()
	q := hrana.Stmt{SQL: &sql}
	for _, arg := range args {
		q.Args = append(q.Args, hrana.ValueOf(arg))
	}
	results, err := c.pipeline(hrana.Request{Type: "execute", Stmt: &q})
	if err != nil {
		return err.Error()
	}
	if e := results[0].Error; e != nil {
		return e.Code + ": " + e.Message
	}
	var rows []string
	for _, row := range results[0].Response.Result.(*stmtResult).Rows.decode(c.t) {
		var values []string
		for _, v := range row {
			native, err := v.Native()
			if err != nil {
				c.t.Error(err)
			}
			values = append(values, fmt.Sprint(native))
		}
		rows = append(rows, strings.Join(values, " "))
	}
	return strings.Join(rows, "\n")
}

// want runs the statements and fails the test if one returns an SQLite error or the last one's rows differ
// from the first argument.
func (c *client) want(want string, statements ...string) {
	c.t.Helper()
	for i, sql := range statements {
		got := c.run(sql)
		if i == len(statements)-1 && got != want || strings.HasPrefix(got, "SQLITE_") {
			c.t.Errorf("%s: %q, want %q", sql, got, want)
		}
	}
}

// fails checks that sql fails with the given code and a message that contains text.
func (c *client) fails(code, text, sql string) {
	c.t.Helper()
	if got := c.run(sql); !strings.HasPrefix(got, code+": ") || !strings.Contains(got, text) {
		c.t.Errorf("%s: %q, want %s and %q", sql, got, code, text)
	}
}

// TestValuesAsTheyAre checks that values are returned as stored, regardless of the column's declared type.
func TestValuesAsTheyAre(t *testing.T) {
	c := newClient(t)
	c.want("soon 1", "SELECT at, 1 FROM t WHERE id = 1")
	if got := c.run("SELECT ?, ?2, ?3, typeof(?4)", int64(1)<<60, 1.5, []byte("ab"), "a\x00b"); got != "1152921504606846976 1.5 [97 98] text" {
		t.Error(got)
	}
	c.fails("SQLITE_ERROR", "parameter 1 has no argument", "SELECT ?")
	c.fails("SQLITE_ERROR", "more than one statement", "SELECT 1; SELECT 2")
	c.want("1", "SELECT 1; -- that is all")
	c.fails("SQLITE_ERROR", "no statement", "-- nothing")
	c.fails("SQLITE_CONSTRAINT", "SQLite error: UNIQUE constraint failed: t.name", "INSERT INTO t(name) VALUES('two')")
	sql := "SELECT :a, @b, $c"
	results, err := c.pipeline(hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql, NamedArgs: []hrana.NamedArg{
		{Name: "a", Value: hrana.ValueOf("x")}, {Name: "@b", Value: hrana.ValueOf("y")}, {Name: "c", Value: hrana.ValueOf("z")},
	}}})
	if err != nil || results[0].Error != nil {
		t.Fatal(err, results[0].Error)
	}
	if row := results[0].Response.Result.(*stmtResult).Rows.decode(t)[0]; row[0].Value != "x" || row[1].Value != "y" || row[2].Value != "z" {
		t.Errorf("named arguments came as %v", row)
	}
}

// A follower serves reads itself, but reports that these need the primary:
//   - writes
//   - transactions that might write later
//   - statements that fail to compile, because the primary may have a newer schema
func TestFollowerReads(t *testing.T) {
	c := newClient(t)
	c.task.Primary = false
	c.baton = ""
	c.want("2", "SELECT count(*) FROM t")
	c.want("2", "WITH x AS (SELECT * FROM t) SELECT count(*) FROM x")
	for _, sql := range []string{
		"INSERT INTO t(name) VALUES('x')", "INSERT INTO t(name) VALUES('x') RETURNING id", "WITH x AS (SELECT 1) DELETE FROM t", "BEGIN IMMEDIATE", "BEGIN",
		"CREATE TABLE u(x)", "SELECT * FROM newer", "nonsense", "PRAGMA user_version = 3",
	} {
		if got := c.run(sql); got != errNeedsPrimary.Error() || c.commits != 0 {
			t.Errorf("%s on a follower: %q, %d commits", sql, got, c.commits)
		}
	}
	all := "SELECT 1; BEGIN; SELECT count(*) FROM t; COMMIT"
	if _, err := c.pipeline(hrana.Request{Type: "sequence", SQL: &all}); err != nil {
		t.Errorf("a transaction that only reads: %v", err)
	}
	c.want("2", "BEGIN READONLY", "SELECT count(*) FROM t")
	c.fails("SQLITE_READONLY", "readonly database", "DELETE FROM t")
	c.want("", "COMMIT")
	// Take away the client's write permission. The follower must now reject a write instead of forwarding it to
	// the primary.
	c.task.Write = false
	c.fails("SQLITE_READONLY", "readonly database", "DELETE FROM t")
	c.task.Primary = true
	c.fails("SQLITE_READONLY", "readonly database", "DELETE FROM t")
	c.want("2", "SELECT count(*) FROM t")
}

// The server counts the commits that write to the database, including schema changes. The count matters because
// the node waits for durability only after a commit.
func TestCommitsAreCounted(t *testing.T) {
	c := newClient(t)
	for _, tt := range []struct {
		sql  string
		made int
	}{
		{"SELECT 1", 0}, {"UPDATE t SET name = name", 1}, {"CREATE TABLE u(x)", 1}, {"BEGIN", 0}, {"INSERT INTO u VALUES(1)", 0}, {"COMMIT", 1},
		{"BEGIN", 0}, {"INSERT INTO u VALUES(1)", 0}, {"ROLLBACK", 0}, {"PRAGMA user_version = 7", 1},
		// A write transaction counts even if it changes nothing.
		{"DELETE FROM t WHERE id = 99", 1}, {"INSERT INTO t(id) VALUES(1) ON CONFLICT DO NOTHING", 1},
		{"BEGIN IMMEDIATE", 0}, {"SELECT x FROM u", 0}, {"COMMIT", 1}, {"BEGIN IMMEDIATE", 0}, {"ROLLBACK", 0},
		{"BEGIN", 0}, {"SELECT x FROM u", 0}, {"COMMIT", 0}, {"CREATE TABLE IF NOT EXISTS u(x)", 0}, {"DROP TABLE IF EXISTS none", 0},
		{"CREATE TEMP TABLE scratch(x)", 0}, {"INSERT INTO scratch SELECT x FROM u", 0},
	} {
		if got := c.run(tt.sql); got != "" && got != "1" || c.commits != tt.made {
			t.Errorf("%s: %q, %d commits, want %d", tt.sql, got, c.commits, tt.made)
		}
	}
	c.want("1 7", "SELECT count(*), (SELECT user_version FROM pragma_user_version) FROM u")
}

// TestStreamGoesOn checks that a client's session state persists between requests. Each response includes a
// session token, which the client returns with its next request. The token carries the PRAGMA foreign_keys
// setting, so the setting survives even when the test replaces the [Server].
func TestStreamGoesOn(t *testing.T) {
	c := newClient(t)
	c.want("3", "INSERT INTO t(name) VALUES('three')", "SELECT last_insert_rowid()")
	c.want("0", "PRAGMA foreign_keys = OFF", "PRAGMA foreign_keys")
	c.server = newServer(c.t)
	c.want("0", "PRAGMA foreign_keys")
	c.baton = ""
	c.want("1", "PRAGMA foreign_keys")
}

// If the node that held a transaction is lost, later statements fail until the client sends ROLLBACK. They
// do not run in autocommit mode.
func TestTransactionLost(t *testing.T) {
	c := newClient(t)
	c.want("", "BEGIN", "INSERT INTO t(name) VALUES('x')")
	c.server = newServer(c.t)
	for _, sql := range []string{"INSERT INTO t(name) VALUES('y')", "COMMIT", "SELECT 1"} {
		c.fails(hrana.TransactionLost, "send ROLLBACK", sql)
	}
	c.want("", "ROLLBACK")
	c.want("0", "SELECT count(*) FROM t WHERE name IN ('x', 'y')")
}

// After SQLite itself rolls a transaction back, writes fail with TRANSACTION_LOST until the client sends
// ROLLBACK or BEGIN.
func TestRolledBackBySQLite(t *testing.T) {
	c := newClient(t)
	c.want("", "BEGIN", "INSERT INTO t(name) VALUES('x')")
	c.fails("SQLITE_CONSTRAINT", "UNIQUE", "INSERT OR ROLLBACK INTO t(name) VALUES('one')")
	if results, err := c.pipeline(hrana.Request{Type: "get_autocommit"}); err != nil || !*results[0].Response.IsAutocommit {
		t.Errorf("get_autocommit: %+v, %v", results, err)
	}
	for _, sql := range []string{"INSERT INTO t(name) VALUES('y')", "WITH x AS (SELECT 1) DELETE FROM t", "SAVEPOINT s", "COMMIT"} {
		c.fails(hrana.TransactionLost, "SQLite has rolled the transaction back", sql)
	}
	c.want("2", "SELECT count(*) FROM t")
	script := "/* done */ rollback transaction; INSERT INTO t(name) VALUES('z'); BEGIN; INSERT OR ROLLBACK INTO t(name) VALUES('z')"
	if results, err := c.pipeline(hrana.Request{Type: "sequence", SQL: &script}); err != nil || results[0].Error.Code != "SQLITE_CONSTRAINT" {
		t.Errorf("a script that starts with ROLLBACK: %+v, %v", results, err)
	}
	c.want("4", "BEGIN", "INSERT INTO t(name) VALUES('y')", "COMMIT", "SELECT count(*) FROM t")
}

// TestSilentClient checks that an idle transaction times out and releases the write lock.
func TestSilentClient(t *testing.T) {
	c := newClient(t)
	c.task.Time = 50 * time.Millisecond
	c.want("", "BEGIN IMMEDIATE", "DELETE FROM t")
	other := &client{t: t, server: c.server, task: c.task}
	other.task.Time = 0
	// This blocks until the idle transaction times out and releases the write lock.
	other.want("3", "INSERT INTO t(name) VALUES('next')", "SELECT count(*) FROM t")
	c.fails(hrana.TransactionTimeout, "was idle for", "COMMIT")
	c.want("3", "ROLLBACK", "SELECT count(*) FROM t")
}

// TestEndlessStatement checks that a statement that exceeds a time or size limit is aborted and rolled
// back.
func TestEndlessStatement(t *testing.T) {
	testenv.Extended(t, "is slow")
	c := newClient(t)
	c.task.Time = 100 * time.Millisecond
	const endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) "
	c.fails("SQLITE_INTERRUPT", "it took more than 100ms", endless+"SELECT count(*) FROM n")
	c.fails("SQLITE_INTERRUPT", "", "INSERT INTO t(name) "+endless+"SELECT i FROM n")
	c.want("", "BEGIN", "DELETE FROM t WHERE id = 1")
	c.fails(hrana.TransactionTimeout, "was rolled back", "INSERT INTO t(name) "+endless+"SELECT i FROM n")
	c.want("2", "ROLLBACK", "SELECT count(*) FROM t")
	c.task.Time = 5 * time.Minute // a busy machine must reach the size limit first
	c.fails(hrana.ResponseTooLarge, "select fewer", endless+"SELECT i FROM n")
	c.fails(hrana.ResponseTooLarge, "nothing was changed", "INSERT INTO t(name) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 400000) SELECT 'n'||i FROM n RETURNING id, name")
	c.want("2", "SELECT count(*) FROM t")
	if got := c.run("SELECT randomblob(100000000)"); !strings.HasPrefix(got, "SQLITE_TOOBIG") {
		t.Errorf("a value of 100 MB: %.100s", got)
	}
}

// A batch that wraps its statements in BEGIN and conditional COMMIT and ROLLBACK steps rolls back after a
// statement fails. A condition that refers to a later step is an error.
func TestBatch(t *testing.T) {
	c := newClient(t)
	const text = `{"steps":[{"stmt":{"sql":"BEGIN"}},
		{"stmt":{"sql":"INSERT INTO t(name) VALUES('x')"},"condition":{"type":"ok","step":0}},
		{"stmt":{"sql":"INSERT INTO t(name) VALUES('one')"},"condition":{"type":"ok","step":1}},
		{"stmt":{"sql":"COMMIT"},"condition":{"type":"ok","step":2}},
		{"stmt":{"sql":"ROLLBACK"},"condition":{"type":"and","conds":[{"type":"not","cond":{"type":"ok","step":3}},{"type":"not","cond":{"type":"is_autocommit"}}]}}]}`
	var b hrana.Batch
	if err := json.Unmarshal([]byte(text), &b); err != nil {
		t.Fatal(err)
	}
	results, err := c.pipeline(hrana.Request{Type: "batch", Batch: &b}, hrana.Request{Type: "get_autocommit"})
	if err != nil || results[0].Error != nil {
		t.Fatal(err, results)
	}
	got := results[0].Response.Result.(*batchResult)
	var done []string
	for i := range b.Steps {
		done = append(done, fmt.Sprint(got.Results[i] != nil, got.Errors[i] != nil))
	}
	if want := []string{"true false", "true false", "false true", "false false", "true false"}; !reflect.DeepEqual(done, want) {
		t.Errorf("steps: %v, want %v", done, want)
	}
	if !*results[1].Response.IsAutocommit || c.commits != 0 {
		t.Errorf("a transaction is open, or %d were committed", c.commits)
	}
	b.Steps[0].Condition = &hrana.Condition{Type: "ok", Step: 1}
	if results, err := c.pipeline(hrana.Request{Type: "batch", Batch: &b}); err != nil || results[0].Error == nil {
		t.Errorf("a condition about a later step: %v, %v", results, err)
	}
}

// A client can save SQL text on one node and reuse it there in later requests.
//
// A client with write permission might later use the text to write, so a follower reports that saving it needs
// the primary. If the same request also closes the session, there is no later use, and the follower runs the
// request itself.
func TestStoredSQL(t *testing.T) {
	c := newClient(t)
	id, sql := int32(1), "SELECT count(*) FROM t"
	store, use := hrana.Request{Type: "store_sql", SQLID: &id, SQL: &sql}, hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQLID: &id}}
	if results, err := c.pipeline(store); err != nil || results[0].Error != nil {
		t.Fatal(err, results)
	}
	if results, err := c.pipeline(use, hrana.Request{Type: "close_sql", SQLID: &id}, use); err != nil || results[0].Error != nil || results[2].Error == nil || results[2].Error.Code != hrana.SQLNotStored {
		t.Errorf("%v, %+v", err, results)
	}
	c.task.Primary = false
	if _, err := c.pipeline(store, use, hrana.Request{Type: "close"}); err != nil {
		t.Errorf("a text that is used and forgotten: %v", err)
	}
	if _, err := c.pipeline(store); !errors.Is(err, errNeedsPrimary) {
		t.Errorf("a follower keeps a text: %v", err)
	}
}
