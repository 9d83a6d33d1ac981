package testcluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// overlapCluster is a cluster whose nodes run testdata/twoports.py on two ports. A release is a set of variables. It runs
// $MIGRATION under "lsnode once", and waits while [overlapCluster.block] holds it back. The notes record each start.
type overlapCluster struct {
	*world
	notes  notes
	fronts map[*testcluster.Node]string // address of each node's proxy
	ports  map[*testcluster.Node]int    // the first of each node's two ports
}

// overlapScript is the application's command. "gate NAME" waits while that name is blocked.
const overlapScript = `set -e
echo start $RELEASE $NODE $PORT $$ >>$NOTES
test -z "$MIGRATION" || $LSNODE once --data-dir $DATA --id $RELEASE --retry $ONCE -- sh -c \
	'echo migrate $RELEASE >>$NOTES; sh gate migration; sqlite3 -cmd ".timeout 5000" $DB "$MIGRATION"'
echo loading $RELEASE $NODE >>$NOTES
sh gate $RELEASE
test -z "$EXIT" || exit $EXIT
exec python3 $SITE $DB
`

func startOverlapCluster(t *testing.T, size int, flags ...string) *overlapCluster {
	t.Helper()
	t.Parallel()
	testenv.Extended(t, "each deploy waits for its release to stay up")
	testenv.Tool(t, "python3", "sqlite3")
	w := &overlapCluster{world: newWorld(t, 2*time.Minute, testcluster.Options{Size: size, Args: calm}),
		fronts: map[*testcluster.Node]string{}, ports: map[*testcluster.Node]int{}}
	w.notes = w.world.notes()
	w.write("start", overlapScript)
	w.write("gate", "while test -e blocked-$1; do sleep 0.05; done")
	for _, n := range w.Nodes {
		front, err := ports.Address()
		testenv.Must(t, err)
		w.fronts[n] = front
		w.ports[n], err = ports.Pair()
		testenv.Must(t, err)
		w.configure(n, "exec sh start", fmt.Sprintf("%d-%d", w.ports[n], w.ports[n]+1))
		n.Args = slices.Concat(n.Args, flags, []string{"--config", filepath.Join(w.Dir, n.Name+".yml")})
	}
	w.install("v1", "MIGRATION=CREATE TABLE IF NOT EXISTS visit(n)")
	testenv.Must(t, w.Start(w.ctx))
	for _, n := range w.Nodes {
		w.awaitRelease(n, "v1")
	}
	return w
}

func (w *overlapCluster) write(name, text string) {
	w.t.Helper()
	testenv.Must(w.t, os.WriteFile(filepath.Join(w.Dir, name), []byte(text), 0o644))
}

// configure writes a node's configuration file.
func (w *overlapCluster) configure(n *testcluster.Node, command, targetPorts string) {
	w.write(n.Name+".yml", fmt.Sprintf("exec: %s\nexec-dir: %s\nexec-env-file: %[2]s/%s.env\nproxy: %s=127.0.0.1:%s\n",
		command, w.Dir, n.Name, w.fronts[n], targetPorts))
}

// install updates all hosts in place, but restarts nothing. The variables have the form NAME=VALUE.
func (w *overlapCluster) install(release string, variables ...string) {
	site, err := filepath.Abs("testdata/twoports.py")
	testenv.Must(w.t, err)
	for _, n := range w.Nodes {
		var text strings.Builder
		for _, variable := range append([]string{"RELEASE=" + release, "NODE=" + n.Name, "NOTES=" + w.notes.path, "LSNODE=" + w.Binary,
			"DATA=" + n.DataDir, "DB=" + n.DB(testcluster.DatabaseName), "SITE=" + site, "PORT=1"}, variables...) {
			name, value, _ := strings.Cut(variable, "=")
			fmt.Fprintf(&text, "%s='%s'\n", name, value)
		}
		w.write(n.Name+".env", text.String())
	}
}

// block holds back a release before it listens, or with the name "migration", every migration.
func (w *overlapCluster) block(name string) (unblock func()) {
	w.write("blocked-"+name, "")
	return func() { testenv.Must(w.t, os.Remove(filepath.Join(w.Dir, "blocked-"+name))) }
}

// deploy runs "lsnode restart-app" in the background.
func (w *overlapCluster) deploy(n *testcluster.Node, flags ...string) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := n.Run(w.ctx, "restart-app", flags...)
		done <- err
	}()
	return done
}

// wantFailure checks that a deploy's error has each of the texts.
func (w *overlapCluster) wantFailure(err error, texts ...string) {
	w.t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			w.t.Fatalf("the deploy has ended with %v, want %q", err, text)
		}
	}
}

// request returns a response's status and body, as in "200 v1", or else the error.
func (w *overlapCluster) request(n *testcluster.Node, method string) string {
	req, err := http.NewRequestWithContext(w.ctx, method, "http://"+w.fronts[n], nil)
	if err != nil {
		return err.Error()
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a partial body fails the comparison
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// requestLater is like request, in the background.
func (w *overlapCluster) requestLater(n *testcluster.Node, method string) <-chan string {
	done := make(chan string, 1)
	go func() { done <- w.request(n, method) }()
	return done
}

// holdWrite sends a write in the background, and returns once the proxy holds it.
func (w *overlapCluster) holdWrite(n *testcluster.Node) <-chan string {
	w.t.Helper()
	held := func() int64 { return w.status(n).Proxies[0].Held }
	before := held()
	write := w.requestLater(n, "POST")
	w.waitUntil("the proxy to hold the write", func() bool {
		if len(write) > 0 {
			w.t.Fatalf("the write has ended instead of being held: %s", <-write)
		}
		return held() > before
	})
	return write
}

func (w *overlapCluster) want(n *testcluster.Node, method, response string) {
	w.t.Helper()
	if got := w.request(n, method); got != response {
		w.t.Fatalf("%s through %s: %q, want %q", method, n.Name, got, response)
	}
}

func (w *overlapCluster) awaitRelease(n *testcluster.Node, release string) {
	w.t.Helper()
	w.waitUntil(n.Name+" to serve "+release, func() bool {
		state := w.status(n).Application.State
		settled := state == api.ApplicationRunning || state == api.ApplicationStopped
		return settled && w.request(n, "GET") == "200 "+release
	})
}

func (w *overlapCluster) status(n *testcluster.Node) (st api.Status) {
	w.t.Helper()
	out, err := n.Run(w.ctx, "status", "--json")
	testenv.Must(w.t, err)
	testenv.Must(w.t, json.Unmarshal([]byte(out), &st))
	return st
}

func (w *overlapCluster) hasProblem(n *testcluster.Node, text string) bool {
	return slices.ContainsFunc(w.status(n).Problems, func(p api.Finding) bool { return strings.Contains(p.Message, text) })
}

// processes returns the running releases of a node, oldest first.
func (w *overlapCluster) processes(n *testcluster.Node) (pids []int) {
	for line := range strings.Lines(w.notes.read()) {
		if f := strings.Fields(line); len(f) == 5 && f[0] == "start" && f[2] == n.Name {
			if pid, _ := strconv.Atoi(f[4]); running(pid) {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

func (w *overlapCluster) wantProcesses(n *testcluster.Node, count int) []int {
	w.t.Helper()
	pids := w.processes(n)
	if len(pids) != count {
		w.t.Fatalf("%s runs the releases %v, want %d:\n%s", n.Name, pids, count, w.notes.read())
	}
	return pids
}
