package testcluster_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// sql runs statements with "lsnode sql" on n and returns the CSV output.
func (w *world) sql(n *testcluster.Node, sql string, flags ...string) (string, error) {
	out, err := n.Run(w.ctx, "sql", append(append([]string{"--csv"}, flags...), testcluster.DatabaseName, sql)...)
	return strings.TrimSpace(out), err
}

// checkSQL runs sql through n and checks that the output is want.
func (w *world) checkSQL(n *testcluster.Node, want, sql string) {
	w.t.Helper()
	if got, err := w.sql(n, sql); err != nil || got != want {
		w.t.Errorf("%s: %s: %q, %v, want %q", n.Name, sql, got, err, want)
	}
}

// TestSQLOnAnyNode checks that every node accepts SQL writes, including after the primary is killed.
func TestSQLOnAnyNode(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: calm})
	first := w.primary()
	w.checkSQL(first, "", "CREATE TABLE notes(id INTEGER PRIMARY KEY, text UNIQUE)")
	for i, n := range w.Nodes {
		w.checkSQL(n, fmt.Sprintf("id\n%d", i+1), fmt.Sprintf("INSERT INTO notes(text) VALUES('%s') RETURNING id", n.Name))
		w.checkSQL(n, fmt.Sprintf("n\n%d", i+1), "SELECT count(*) AS n FROM notes") // the node must show its own write
	}
	if _, err := w.sql(w.Nodes[1], "INSERT INTO notes(text) VALUES('"+first.Name+"')"); err == nil || !strings.Contains(err.Error(), "UNIQUE constraint failed: notes.text") {
		t.Errorf("a row that is there: %v", err)
	}
	first.Kill()
	second := w.primary(first)
	for _, n := range w.Nodes {
		if n != first {
			w.checkSQL(n, "", "INSERT INTO notes(text) VALUES('"+n.Name+" again')")
		}
	}
	w.checkSQL(second, "n\n5", "SELECT count(*) AS n FROM notes")
}

// post sends an authenticated POST request to n and returns the response body.
func (w *world) post(n *testcluster.Node, path, body string) io.ReadCloser {
	w.t.Helper()
	token, err := api.ReadToken(filepath.Join(w.Nodes[0].DataDir, api.TokenFile))
	testenv.Must(w.t, err)
	r, err := http.NewRequestWithContext(w.ctx, http.MethodPost, "http://"+n.HTTP+path, strings.NewReader(body))
	testenv.Must(w.t, err)
	r.Header.Set("Authorization", "Bearer "+token)
	resp, err := http.DefaultClient.Do(r)
	testenv.Must(w.t, err)
	return resp.Body
}

// cursor runs a statement on n through the cursor endpoint of Hrana, the libSQL HTTP protocol. It returns the
// numbers of rows and bytes received, and a new baton. A baton is a token that continues the same session in
// the next request.
func (w *world) cursor(n *testcluster.Node, baton, sql string) (rows, bytes int, next string) {
	w.t.Helper()
	text, err := json.Marshal(hrana.Cursor{Baton: baton, Batch: &hrana.Batch{Steps: []hrana.Step{{Stmt: hrana.Stmt{SQL: &sql}}}}})
	testenv.Must(w.t, err)
	body := w.post(n, "/db/app/v3/cursor", string(text))
	defer body.Close()
	lines := bufio.NewReader(body)
	first, err := lines.ReadString('\n')
	testenv.Must(w.t, err)
	var head hrana.CursorHead
	testenv.Must(w.t, json.Unmarshal([]byte(first), &head))
	last := ""
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			break
		}
		last, bytes = line, bytes+len(line)
		if strings.HasPrefix(line, `{"type":"row"`) {
			rows++
		}
	}
	if !strings.HasPrefix(last, `{"type":"step_end"`) || head.Baton == nil && baton != "" {
		w.t.Errorf("%s: %s: it ends with %.200s after %s", n.Name, sql, last, first)
	}
	if head.Baton != nil {
		next = *head.Baton
	}
	return rows, bytes, next
}

// TestCursors checks that every node can return a large cursor result, even if the client's SQL session is
// on another node. It also checks POST /db/NAME, the endpoint that the DBeaver client uses.
func TestCursors(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: calm})
	primary, err := w.primary().Status(w.ctx)
	testenv.Must(w.t, err)
	const large = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<30) SELECT zeroblob(1000000) FROM n"
	for i, n := range w.Nodes {
		body := w.post(n, "/db/app", `{"statements":["INSERT INTO item(n) VALUES(2)","SELECT count(*) AS n FROM item WHERE n=2"]}`)
		got, err := io.ReadAll(body)
		testenv.Must(w.t, errors.Join(err, body.Close()))
		if want := fmt.Sprintf(`{"results":{"columns":["n"],"rows":[[%d]],"rows_written":0,`, i+1); !strings.Contains(string(got), want) {
			t.Errorf("%s: %s, want %s", n.Name, got, want)
		}
		if rows, bytes, _ := w.cursor(n, "", large); rows != 30 || bytes < 40_000_000 {
			t.Errorf("%s: %d rows of %d bytes", n.Name, rows, bytes)
		}
		rows, _, baton := w.cursor(n, "", "INSERT INTO item(n) VALUES(1) RETURNING id")
		if rows != 1 {
			t.Errorf("%s: %d rows of what was written", n.Name, rows)
		}
		if hrana.ParseBaton(baton).Node != primary.ID {
			t.Errorf("%s: the stream is not at the primary: %s", n.Name, baton)
		}
		if rows, bytes, _ := w.cursor(n, baton, large); rows != 30 || bytes < 40_000_000 {
			t.Errorf("%s, from the primary: %d rows of %d bytes", n.Name, rows, bytes)
		}
	}
}

// TestOpenTransactionHoldsNothingUp checks that a client's open write transaction does not block a change of
// primary. It tests a switchover, and then a failover after the primary is suspended with SIGSTOP. The
// suspended node's guard (its watchdog process) must make the database read-only in time, despite the
// transaction.
func TestOpenTransactionHoldsNothingUp(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	testenv.Tool(t, "sqlite3")
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: calm})
	old := w.primary()
	w.waitGuard(old)
	w.checkSQL(old, "", "CREATE TABLE notes(text)")
	for _, end := range []struct {
		name string
		do   func(*testcluster.Node)
	}{
		{"handover", func(n *testcluster.Node) {
			_, err := n.Run(w.ctx, "switchover")
			testenv.Must(w.t, err)
		}},
		{"stopped", func(n *testcluster.Node) {
			testenv.Must(w.t, n.Stop())
		}},
	} {
		old := w.primary()
		// Start a client that holds the write lock for up to a minute, by running an endless query in a
		// transaction.
		program, err := build()
		testenv.Must(w.t, err)
		_, in, _ := w.startPiped(program, "sql", "--data-dir", old.DataDir, "--time", "1m", testcluster.DatabaseName)
		_, err = fmt.Fprintln(in, "BEGIN IMMEDIATE; INSERT INTO notes VALUES('open'); WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) SELECT count(*) FROM n;")
		testenv.Must(w.t, err)
		testenv.Must(w.t, in.Close())
		w.waitUntil("the lock is held", func() bool {
			out, err := exec.CommandContext(w.ctx, "sqlite3", old.DB(testcluster.DatabaseName), "BEGIN IMMEDIATE; ROLLBACK").CombinedOutput()
			return err != nil && strings.Contains(string(out), "locked")
		})
		began := time.Now()
		end.do(old)
		next := w.primary(old)
		t.Logf("%s: %s is primary after %v", end.name, next.Name, time.Since(began))
		w.checkSQL(next, "n\n0", "SELECT count(*) AS n FROM notes")
		testenv.Must(w.t, old.Cont())
	}
	for _, n := range w.Nodes {
		if late := w.metric(n, "lsnode_guard_late_fences"); !strings.HasSuffix(late, " 0") {
			t.Errorf("%s: a guard was late: %s", n.Name, late)
		}
	}
}

// TestExpressSessions runs the example session store on every node. An entry must be readable on the node that
// wrote it and on the primary.
func TestExpressSessions(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	found := installedStacks(t, stack{"Express's sessions", "cache.js", []string{"node", "FILE"}, hasNode})
	if len(found) == 0 {
		t.Skip("needs Node.js")
	}
	w := started(t, 2*time.Minute, testcluster.Options{Size: 3, Args: append([]string{"--extension"}, calm...)})
	primary := w.primary()
	w.checkSQL(primary, "", "CREATE TABLE cache(key TEXT PRIMARY KEY, value TEXT, until REAL)")
	for _, n := range w.Nodes {
		for _, p := range w.startStacks(n, found...) {
			key := n.Name + strings.ReplaceAll(p.name, " ", "-")
			p.expectLine("ready")
			one := []*program{p}
			expectReplies(one, "ok", "put "+key+" one")
			expectReplies(one, "ok", "put "+key+" it's")
			expectReplies(one, "it's", "get "+key)
			w.checkSQL(primary, "n\n1", "SELECT count(*) AS n FROM cache WHERE key LIKE '%"+strings.ReplaceAll(key, "'", "''")+"%'")
			expectReplies(one, "ok", "drop "+key)
			expectReplies(one, key+"-ada", "session "+key+"-ada")
		}
	}
}

// TestWritesOverFailovers checks that each acknowledged write is applied exactly once, while primaries are
// killed, suspended and switched over. Writes that were reported as not applied must be absent.
//
// Writers run on every node. Some use the SQL function lsnode_exec. Others spread one transaction's HTTP
// requests over several nodes, which forward them to the primary.
func TestWritesOverFailovers(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, time.Duration(pick(4, 20))*time.Minute, testcluster.Options{Size: 3, Args: append([]string{"--extension"}, calm...)})
	so, err := library()
	testenv.Must(w.t, err)
	var addresses []string
	for _, n := range w.Nodes {
		addresses = append(addresses, n.HTTP)
	}
	executing, sending := map[*testcluster.Node]*app.Child{}, map[*testcluster.Node]*app.Child{}
	for _, n := range w.Nodes {
		executing[n] = w.writer(n, "exec", "--reopen", "--rate", "50", "--extension", so)
		sending[n] = w.writer(n, "bank", "--reopen", "--rate", "10", "--url", strings.Join(addresses, ","), "--token-file", filepath.Join(w.Nodes[0].DataDir, api.TokenFile))
	}
	more := func(except ...*testcluster.Node) {
		t.Helper()
		for _, n := range w.Nodes {
			if !slices.Contains(except, n) {
				w.waitMore(executing[n], 10)
				w.waitMore(sending[n], 3)
			}
		}
	}
	for range pick(1, 10) {
		more()
		killed := w.primary()
		killed.Kill()
		w.primary(killed)
		more(killed)
		testenv.Must(w.t, w.StartNode(killed))
		_, err := killed.WaitFor(w.ctx, "following", testcluster.IsFollowing)
		testenv.Must(w.t, err)
		more()
		_, err = killed.Run(w.ctx, "switchover")
		testenv.Must(w.t, err)
		more()
		stopped := w.primary()
		testenv.Must(w.t, stopped.Stop())
		w.primary(stopped)
		testenv.Must(w.t, stopped.Cont())
		more()
	}
	for _, n := range w.Nodes {
		w.finish(executing[n], sending[n])
		if r := executing[n].Last(); r.Unseen > 0 {
			t.Errorf("%s: %d rows were not to be seen there once they were done", n.Name, r.Unseen)
		}
	}
	// Run a reader, which fails if a partly applied transaction has changed the sum of the account balances.
	reader := w.app(w.primary(), "reader")
	w.waitMore(reader, 1)
	w.finish(reader)
	if v := w.verify(); v.Quarantined != 0 {
		t.Errorf("%+v: what was said to be done is nowhere but in quarantine", v)
	} else {
		t.Logf("%+v", v)
	}
}

// TestWriteAfterReadOnlyTransaction checks that a follower accepts one HTTP request whose statements end a
// read-only transaction and then write.
func TestWriteAfterReadOnlyTransaction(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: calm})
	primary := w.primary()
	follower := w.Nodes[(slices.Index(w.Nodes, primary)+1)%len(w.Nodes)]
	w.checkSQL(follower, "", "CREATE TABLE notes(n)")
	baton := ""
	for _, statements := range [][]string{
		{"BEGIN READONLY", "SELECT count(*) FROM notes"},
		{"SELECT zeroblob(100000)", "COMMIT", "INSERT INTO notes VALUES(1)"},
	} {
		p := hrana.Pipeline{Baton: baton}
		for _, sql := range statements {
			p.Requests = append(p.Requests, hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}})
		}
		text, err := json.Marshal(p)
		testenv.Must(w.t, err)
		body := w.post(follower, "/db/app/v3/pipeline", string(text))
		var answer hrana.Answer
		testenv.Must(w.t, errors.Join(json.NewDecoder(body).Decode(&answer), body.Close()))
		if len(answer.Results) != len(statements) || answer.Baton == nil {
			t.Fatalf("%q: %d results", statements, len(answer.Results))
		}
		for i, result := range answer.Results {
			if result.Error != nil {
				t.Errorf("%s: %v", statements[i], result.Error)
			}
		}
		baton = *answer.Baton
	}
	w.checkSQL(primary, "n\n1", "SELECT count(*) AS n FROM notes")
}

// TestExtensionSocketIsRecreated deletes the Unix socket through which lsnode's SQLite extension reaches the
// node, and checks that the node recreates it. The node takes up to 30 seconds to notice.
func TestExtensionSocketIsRecreated(t *testing.T) {
	if os.Getenv("LSNODE_LONG") == "" {
		t.Skip("set LSNODE_LONG=1")
	}
	t.Parallel()
	w := started(t, 2*time.Minute, testcluster.Options{Size: 1, Args: []string{"--extension"}})
	socket := w.primary().DB(testcluster.DatabaseName) + "-lsnode"
	exists := func() bool {
		_, err := os.Lstat(socket)
		return err == nil
	}
	w.waitUntil("the socket exists", exists)
	testenv.Must(w.t, os.Remove(socket))
	w.waitUntil("the socket exists again", exists)
}
