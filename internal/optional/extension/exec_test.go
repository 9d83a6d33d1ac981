package extension

import (
	"bufio"
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/sql/engine"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// sqlNode is a fake node that runs statements in the test process.
type sqlNode struct {
	stubNode
	server *engine.Server
	path   string
	calls  atomic.Int64 // number of SQL calls
	lost   atomic.Bool  // If set, every statement is reported as OUTCOME_UNKNOWN.
}

func (e *sqlNode) SQL(ctx context.Context, q httpapi.SQLRequest) (httpapi.SQLAnswer, error) {
	e.calls.Add(1)
	p := new(hrana.Pipeline)
	if err := json.Unmarshal(q.Pipeline, p); err != nil {
		return httpapi.SQLAnswer{}, err
	}
	answer, _, err := e.server.Run(ctx, worker.Task{Path: e.path, Primary: true, Write: q.Write, Limits: worker.Limits{Time: time.Minute}}, p)
	if e.lost.Load() {
		*answer = p.Failed(&hrana.Error{Code: hrana.OutcomeUnknown, Message: "the primary was lost"})
	}
	body, merr := json.Marshal(answer)
	was, is := hrana.IndexText(1)
	return httpapi.SQLAnswer{Body: bytes.ReplaceAll(body, was, is)}, errors.Join(err, merr)
}

// simpleConn adds methods without a context parameter to a connection.
type simpleConn struct{ *sql.Conn }

func (p simpleConn) Exec(text string, args ...any) (sql.Result, error) {
	return p.ExecContext(context.Background(), text, args...)
}

func (p simpleConn) QueryRow(text string, args ...any) *sql.Row {
	return p.QueryRowContext(context.Background(), text, args...)
}

// codeOf returns the SQLite result code of err, or 0.
func codeOf(err error) int {
	var e sqlite3.Error
	if errors.As(err, &e) {
		return int(e.Code)
	}
	return 0
}

// TestExec checks that lsnode_exec runs a statement exactly once, with arguments of every type, and returns
// its first value.
func TestExec(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	node := &sqlNode{server: engine.NewServer(), path: path}
	startServer(t, node, path)
	db := simpleConn{connect(t, path)}
	if _, err := db.Exec("PRAGMA journal_mode = WAL; CREATE TABLE t(id INTEGER PRIMARY KEY, v)"); err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("é", 1<<19)
	for i, value := range []any{nil, int64(-1 << 63), 0.1, "", long, []byte("\x00:1"), []byte{}} {
		var id int64
		if err := db.QueryRow("SELECT lsnode_exec('INSERT INTO t(v) VALUES(?) RETURNING id', ?)", value).Scan(&id); err != nil || id != int64(i+1) {
			t.Fatalf("%.20v: row %d, %v", value, id, err)
		}
		var same bool
		if err := db.QueryRow("SELECT v IS ?1 AND typeof(v) = typeof(?1) AND lsnode_exec('SELECT v FROM t WHERE id = ?', id) IS ?1 FROM t WHERE id = ?2", value, id).Scan(&same); err != nil || !same {
			t.Errorf("%.20v is another value now, %v", value, err)
		}
	}
	var changed int
	if err := db.QueryRow("SELECT lsnode_exec('DELETE FROM t WHERE id < 4')").Scan(&changed); err != nil || changed != 3 {
		t.Errorf("%d rows were deleted, %v", changed, err)
	}
	before := node.calls.Load()
	for text, want := range map[string]string{
		"SELECT lsnode_exec('INSERT INTO t(id) VALUES(5)')":  "UNIQUE constraint failed: t.id",
		"SELECT lsnode_exec('nonsense')":                     "syntax error",
		"SELECT lsnode_exec()":                               "expected a statement",
		"SELECT lsnode_exec(' begin immediate')":             "cannot span calls",
		"SELECT lsnode_exec('SAVEPOINT a')":                  "cannot span calls",
		"SELECT lsnode_exec('SELECT ?', zeroblob(17000000))": "exceed 16 MiB",
		"SELECT lsnode_exec('SELECT ?')":                     "no argument",
	} {
		if _, err := db.Exec(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
	if got := node.calls.Load() - before; got != 3 {
		t.Errorf("the node was asked %d times for 3 statements", got)
	}
	node.lost.Store(true)
	if _, err := db.Exec("SELECT lsnode_exec('INSERT INTO t(id) VALUES(9)')"); codeOf(err) != 28 {
		t.Errorf("what may have been done: %v, want SQLite's code 28", err)
	}
	if got := node.calls.Load() - before; got != 4 {
		t.Errorf("a statement of which nobody knows was sent %d times", got-3)
	}
}

// The SQL function lsnode_exec runs a write over a separate connection. It must fail inside a write
// transaction, where it would deadlock, but work inside a read transaction.
func TestExecWithinWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	startServer(t, &sqlNode{server: engine.NewServer(), path: path}, path)
	db := simpleConn{connect(t, path)}
	for _, text := range []string{"PRAGMA journal_mode = WAL", "CREATE TABLE t(v)", "BEGIN", "SELECT count(*) FROM t", "SELECT lsnode_exec('INSERT INTO t VALUES(1)')", "COMMIT", "BEGIN", "INSERT INTO t VALUES(2)"} {
		if _, err := db.Exec(text); err != nil {
			t.Fatal(text, err)
		}
	}
	if _, err := db.Exec("SELECT lsnode_exec('INSERT INTO t VALUES(3)')"); err == nil || !strings.Contains(err.Error(), "own write transaction") {
		t.Errorf("within a transaction that has written: %v", err)
	}
}

// lsnode_exec rejects a second statement instead of ignoring it, even if no node replicates the database.
func TestExecRunsOneStatementWithoutNode(t *testing.T) {
	db := simpleConn{connect(t, filepath.Join(t.TempDir(), "app.db"))}
	if _, err := db.Exec("PRAGMA journal_mode = WAL; CREATE TABLE t(v); SELECT lsnode_exec('INSERT INTO t VALUES(1); -- one')"); err != nil {
		t.Fatal(err)
	}
	_, err := db.Exec("SELECT lsnode_exec('INSERT INTO t VALUES(2); INSERT INTO t VALUES(3)')")
	if err == nil || !strings.Contains(err.Error(), "more than one statement") {
		t.Errorf("two statements: %v", err)
	}
	var rows int
	if err := db.QueryRow("SELECT count(*) FROM t").Scan(&rows); err != nil || rows != 1 {
		t.Errorf("%d rows, %v", rows, err)
	}
}

// mayWrite accepts the owner of a writable file, and rejects a missing or read-only file.
func TestMayWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	near, far, err := pair(t)
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	defer far.Close()
	if mayWrite(near, path) {
		t.Error("a file that isn't there can be written")
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if !mayWrite(near, path) {
		t.Error("this user may not write a file of its own")
	}
	if os.Getuid() == 0 {
		return // root can write any file
	}
	if err := os.Chmod(path, 0o444); err != nil {
		t.Fatal(err)
	}
	if mayWrite(near, path) {
		t.Error("a file that is read-only can be written")
	}
}

// pair returns the two ends of a Unix socket connection.
func pair(t *testing.T) (near, far net.Conn, err error) {
	t.Helper()
	l, err := net.Listen("unix", filepath.Join(testenv.PublicDir(t), "s"))
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if far, err = net.Dial("unix", l.Addr().String()); err != nil {
		return nil, nil, err
	}
	near, err = l.Accept()
	return near, far, err
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("t3:abci2:12n0:"))
	f.Add([]byte(encode(1.5) + encode("x:y") + encode([]byte{0})))
	f.Add([]byte("t99999999999999999999:"))
	f.Fuzz(func(t *testing.T, message []byte) {
		values, err := decode(message)
		if err != nil {
			return
		}
		again := encoded(values)
		if got, err := decode(again); err != nil || !bytes.Equal(encoded(got), again) {
			t.Errorf("%q: %v, %v, want %v", again, got, err, values)
		}
	})
}

func encoded(values []any) (all []byte) {
	for _, v := range values {
		all = append(all, encode(v)...)
	}
	return all
}

func TestLargeExecWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{limiter: NewConnLimiter()}
		conn, _ := net.Pipe()
		// The server has no file, so a request that is admitted ends with os.ErrPermission.
		exec := func(rule, message string, want error) {
			t.Helper()
			in := bufio.NewReader(strings.NewReader(message + "next"))
			if _, err := s.exec(t.Context(), conn, in, fmt.Sprintf("exec %d 10000", len(message))); !errors.Is(err, want) {
				t.Errorf("%s: exec() = %v, want %v", rule, err, want)
			}
			if rest, _ := io.ReadAll(in); string(rest) != "next" {
				t.Errorf("%s: %d bytes are unread, want only the next request", rule, len(rest))
			}
		}
		large := encode(strings.Repeat(" ", budget.Free))
		s.limiter.execBytes.TryAcquire(2 * maxExec)
		exec("a small request proceeds", encode("SELECT 1"), os.ErrPermission)
		exec("a large request times out", large, budget.ErrExhausted)
		time.AfterFunc(time.Second, func() { s.limiter.execBytes.Release(2 * maxExec) })
		exec("a large request waits", large, os.ErrPermission)
		exec("arguments are limited", large+strings.Repeat(encode(nil), maxValues), errGarbled)
		if !s.limiter.execBytes.TryAcquire(2 * maxExec) {
			t.Error("finished requests still hold memory")
		}
	})
}
