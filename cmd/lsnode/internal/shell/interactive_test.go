package shell

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// interact runs the interactive shell with the given keys, and returns what the terminal received.
func (n *testNode) interact(keys io.Reader) string {
	n.t.Helper()
	var out strings.Builder
	if err := n.session(Config{}, &out).interact(n.t.Context(), keys, func() (int, int, error) { return 80, 24, nil }); err != nil {
		n.t.Fatal(err)
	}
	return out.String()
}

// The interactive shell runs typed and pasted SQL exactly as entered, or does not run it at all. Each case
// sends keystrokes and then checks the contents of the database.
func TestInteractiveInput(t *testing.T) {
	long := strings.Repeat("é\t", 10000)
	const trigger = "-- comment\rCREATE TRIGGER a AFTER UPDATE ON t BEGIN\r  SELECT 'X';\r  INSERT INTO t VALUES('body');\rEND;\r"
	for name, tt := range map[string]struct{ keys, rows, triggers string }{
		"trigger":             {trigger, "", "1"},
		"trigger, not UTF-8":  {strings.Replace(trigger, "X", "\xe9", 1), "", "0"},
		"tabs in a long line": {"INSERT INTO t VALUES('" + long + "');\r", long, "0"},
		"bracketed paste":     {pasteStart + "INSERT INTO t VALUES('a\t\r\n.quit\r\n\ufffd');" + pasteEnd + "\r", "a\t\n.quit\n\ufffd", "0"},
		"control characters":  {"INSERT INTO t VALUES('a\x1fb');\rINSERT INTO t VALUES('\x1b[0m');\rINSERT INTO t VALUES(2);\r", "2", "0"},
		"editing and history": {"INSERT INTO t VALUES(1x\x7f);\r\x1b[A\x1b[D\x1bOD2\r", "1,12", "0"},
		"Ctrl-C":              {"INSERT INTO t VALUES(1)\r;\x03INSERT INTO t VALUES(2);\r", "2", "0"},
		"error, then more":    {"bad; INSERT INTO t VALUES(1);\r.nosuch\rINSERT INTO t VALUES(2);\r.quit\rINSERT INTO t VALUES(3);\r", "2", "0"},
		"exit":                {"INSERT INTO t VALUES(1);\rexit\r;\rINSERT INTO t VALUES(2);\r", "1", "0"},
		"quit":                {"INSERT INTO t VALUES(1);\r QUIT;\rINSERT INTO t VALUES(2);\r", "1", "0"},
		"exit in a statement": {"INSERT INTO t SELECT 1 AS\rexit\r;\r", "1", "0"},
		"unfinished":          {"INSERT INTO t VALUES(1); INSERT INTO t VALUES(2)\r\x04", "", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "CREATE TABLE t(v)")
			n.interact(strings.NewReader(tt.keys))
			n.check("SELECT group_concat(v) FROM t", tt.rows)
			n.check("SELECT count(*) FROM sqlite_schema WHERE type = 'trigger'", tt.triggers)
		})
	}
}

// A user pastes a whole transaction, and the request with its BEGIN fails. The shell must reject the remaining
// statements, which would otherwise run and commit outside any transaction.
func TestInteractiveAbandonedTransaction(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	n.intercept = func(_ http.ResponseWriter, _ *http.Request, body string) bool {
		if strings.Contains(body, "BEGIN") {
			panic(http.ErrAbortHandler)
		}
		return false
	}
	out := n.interact(strings.NewReader("BEGIN;\rINSERT INTO t VALUES(1);\rCOMMIT;\rROLLBACK;\rINSERT INTO t VALUES(2);\r"))
	n.check("SELECT group_concat(v) FROM t", "2")
	if !strings.Contains(out, "enter ROLLBACK") {
		t.Errorf("the shell printed %q", out)
	}
}

// after returns a reader that blocks until the done channel is closed and then delivers keys. It fails the test
// if it has to wait for a minute.
func after(t *testing.T, done <-chan struct{}, keys string) io.Reader {
	return io.MultiReader(readerFunc(func([]byte) (int, error) {
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Error("the expected request did not arrive")
		}
		return 0, io.EOF
	}), strings.NewReader(keys))
}

func TestCtrlCCancelsQuery(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	running := make(chan struct{})
	n.intercept = func(_ http.ResponseWriter, r *http.Request, body string) bool {
		if !strings.Contains(body, "slow") {
			return false
		}
		close(running)
		<-r.Context().Done()
		return true
	}
	out := n.interact(io.MultiReader(strings.NewReader("SELECT slow();\r"), after(t, running, "\x03"), strings.NewReader("INSERT INTO t VALUES(1);\r")))
	n.check("SELECT count(*) FROM t", "1")
	if !strings.Contains(out, "interrupted") {
		t.Errorf("the shell printed %q", out)
	}
}

// An open transaction survives a rotation of the authentication token. When the old token is revoked, the node
// rolls back transactions that still use it. To prevent that, the shell sends the node a request with the new
// token, even while the user is idle.
func TestShellFollowsRotation(t *testing.T) {
	n := startNode(t, "")
	n.client.TokenFile = filepath.Join(t.TempDir(), "token")
	setToken := func(token string) {
		if err := os.WriteFile(n.client.TokenFile, []byte(token), 0o600); err != nil {
			t.Error(err)
		}
	}
	setToken("old")
	presented := make(chan struct{})
	present := sync.OnceFunc(func() { close(presented) })
	n.intercept = func(_ http.ResponseWriter, r *http.Request, body string) bool {
		if strings.Contains(body, "BEGIN") {
			setToken("new")
		} else if r.Header.Get("Authorization") == "Bearer new" {
			present()
		}
		return false
	}
	n.interact(io.MultiReader(strings.NewReader("BEGIN;\r"), after(t, presented, "")))
}
