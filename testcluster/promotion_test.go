package testcluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// promotionApplication connects for each request, but keeps the connection of a request for /pool, and then uses it for
// writes. Like most servers, it finishes its open requests before it exits.
const promotionApplication = `import http.server, select, signal, sqlite3, sys, threading, time
pool = []
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        db = sqlite3.connect(sys.argv[1], isolation_level=None, check_same_thread=False)
        db.execute("select count(*) from item").fetchall()
        if self.command == "POST":
            (pool + [db])[0].execute("insert into item(n) values (1)")
        pool.append(db) if self.path == "/pool" else db.close()
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if self.path == "/events" else "text/plain")
        self.end_headers()
        if self.path == "/events":
            select.select([self.connection], [], [])
    do_HEAD = do_POST = do_GET
    def log_message(*_): pass
server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2].split(":")[1])), Handler)
server.daemon_threads = False
signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
server.serve_forever(0.02)
server.server_close()
time.sleep(0.5)
`

// TestPromotionRestartsOnlyIfNeeded moves the primary to a node whose application has no open connection, and then to
// a node whose application has. The stop timeout exceeds the drill's, so an event stream must not delay the restart.
func TestPromotionRestartsOnlyIfNeeded(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	testenv.Tool(t, "python3")
	w := newWebCluster(t, 3*time.Minute, "--exec-stop-timeout", "2m", "--exec-restart", "auto")
	script := filepath.Join(w.Dir, "application.py")
	testenv.Must(w.t, os.WriteFile(script, []byte(promotionApplication), 0o644))
	for _, n := range w.Nodes {
		n.Args = append(n.Args, "--exec", fmt.Sprintf("exec python3 %s %s %s", script, n.DB(testcluster.DatabaseName), w.targets[n]))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	first := w.primary()
	second := w.another(first)
	open := func(n *testcluster.Node, method, path string) (*http.Response, bool) {
		request, _ := http.NewRequestWithContext(w.ctx, method, "http://"+w.fronts[n]+path, nil)
		response, err := http.DefaultClient.Do(request)
		testenv.Must(w.t, err)
		t.Cleanup(func() { response.Body.Close() })
		return response, response.StatusCode == http.StatusOK && response.Header.Get("Lsnode-Node") == n.Name
	}
	for _, step := range []struct {
		to         *testcluster.Node
		page, want string
	}{{second, "/", "kept"}, {first, "/pool", "started"}} {
		testenv.Must(w.t, w.WaitSettled(w.ctx))
		w.waitUntil(step.to.Name+" serves reads", func() bool { _, local := open(step.to, "GET", step.page); return local })
		stream, _ := open(step.to, "GET", "/events")
		out, err := step.to.Run(w.ctx, "drill", "--switchover", "--to", step.to.Name, "--yes", "--json")
		testenv.Must(w.t, err)
		var f api.Failover
		testenv.Must(w.t, json.Unmarshal([]byte(out), &f))
		if _, served := f.Find("served"); !served || f.Application != step.want || f.ApplicationOutageMS < f.OutageMS {
			t.Fatalf("want the application %s: %s", step.want, out)
		}
		if response, ok := open(step.to, "POST", "/"); !ok {
			text, _ := io.ReadAll(response.Body)
			t.Errorf("a write got status %d: %s", response.StatusCode, text)
		}
		stream.Body.Close()
	}
	// The outage of a shutdown includes the half second in which the old primary's application exits.
	open(first, "GET", "/events")
	testenv.Must(w.t, first.Terminate(time.Minute))
	next, last := w.primary(first), api.Failover{}
	w.waitUntil("the application serves", func() bool {
		var h api.History
		out, _ := next.Run(w.ctx, "history", "--json")
		if json.Unmarshal([]byte(out), &h) == nil {
			last = h.Failovers[len(h.Failovers)-1]
		}
		return last.Primary == next.Name && last.ApplicationOutageMS > 0
	})
	if last.ApplicationOutageMS < 500 {
		t.Errorf("%+v", last)
	}
}
