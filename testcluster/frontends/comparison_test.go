//go:build linux

package frontends

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	visitsPerServer = 10_000
	visitors        = 12
	// maxFailures ends a run early, because each failure may take a timeout.
	maxFailures = 10
)

// The same traffic goes to one application through plain nginx, and through the manual's server block and three nodes.
// lsnode adds no failure, changes no body, and runs no write twice.
func TestComparisonWithPlainNginx(t *testing.T) {
	requireBinary(t)
	for _, server := range appServers() {
		t.Run(server.name, func(t *testing.T) {
			if !isolate(t, append(server.tools(), "nginx", "sqlite3")...) {
				return
			}
			visits := planVisits(testenv.Seed(t), visitsPerServer)
			plain, proxied := startSite(t, server)
			// A server that closes its connection during a rejected upload makes plain nginx fail at random.
			before := plain.sendAll(t, visits, func(k *visitKind) bool { return k.path == "/reject" })
			after := proxied.sendAll(t, visits, func(k *visitKind) bool { return before[k.name] > 0 })
			t.Logf("failures with plain nginx: %v; with lsnode: %v", before, after)
			for kind, count := range after {
				if count > before[kind] {
					t.Errorf("%s: %d failures with lsnode, and %d without", kind, count, before[kind])
				}
			}
		})
	}
}

// A write that outlasts nginx's read timeout gets status 504 and runs once, with or without lsnode.
func TestOverdueWriteRunsOnce(t *testing.T) {
	requireBinary(t)
	if !isolate(t, "nginx", "sqlite3") {
		return
	}
	plain, proxied := startSite(t, appServer{name: "go"})
	v := visit{kind: &visitKind{path: "/write"}, method: http.MethodPut, delay: 140 * time.Second}
	var visits sync.WaitGroup
	for _, e := range []entrance{plain, proxied} {
		visits.Go(func() {
			if err := e.send(v); err != statusError(http.StatusGatewayTimeout) {
				t.Errorf("%s: got %v, want status 504", e.name, err)
			}
		})
	}
	visits.Wait()
	if runs := readJournal(t, plain.dir); runs[plain.id(v)] != 1 || runs[proxied.id(v)] != 1 {
		t.Errorf("runs of the write: %v", runs)
	}
}

// requireBinary sets LSNODE_BIN, or skips the test outside the long tier.
func requireBinary(t *testing.T) {
	t.Helper()
	if !testenv.Long() {
		t.Skip("takes minutes: LSNODE_LONG=1 runs it")
	}
	path, err := testcluster.Build(t.Context(), filepath.Join("..", ".."))
	testenv.Must(t, err)
	t.Setenv("LSNODE_BIN", path)
}

// startSite starts the application and both of its entrances.
func startSite(t *testing.T, server appServer) (plain, proxied entrance) {
	t.Helper()
	const plainHost = "10.0.0.10"
	dir := t.TempDir()
	startNginx(t, plainHost+":80", fmt.Sprintf("server { listen %s:80; client_max_body_size 100m; %s }", plainHost, server.start(t, dir)))
	startCluster(t)
	for _, host := range hosts {
		startNginx(t, host+":80", replace(t, snippet(t, "nginx.md", "nginx", 0),
			"listen 80;", "listen "+host+":80;", "127.0.0.1:8080", host+":8080"))
	}
	return entrance{"plain", []string{plainHost}, dir}, entrance{"lsnode", hosts, dir}
}

// startCluster starts a node on each host, and waits until all of them vote. Not every server has a SQLite library, so
// a background writer makes the commits for which the proxies wait.
func startCluster(t *testing.T) {
	t.Helper()
	binary, first := os.Getenv("LSNODE_BIN"), t.TempDir()
	database := filepath.Join(first, "app.db")
	run(t, "sqlite3", database, "CREATE TABLE t(v)")
	for i, host := range hosts {
		dir, argv := first, []string{binary, "run"}
		if i > 0 {
			dir, argv = t.TempDir(), []string{binary, "join", "--peers", hosts[0], "--token-file", first + "/data/cluster.token"}
		}
		serve(t, dir, append(argv, "--name", fmt.Sprint("n", i+1), "--data-dir", "data", "--db", "app=app.db", "--timing", "wan",
			"--listen", host+":7400", "--http", host+":7480",
			"--proxy", host+":8080="+applicationAddress, "--proxy-sync", "--proxy-always-primary", "/write", "--exec-on", "always")...)
		awaitPort(t, host+":8080")
	}
	testenv.Eventually(t, "three voters", func() bool { return countVoters(hosts[0]) == len(hosts) })
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() {
		for backoff.Sleep(t.Context(), 500*time.Millisecond) {
			if out, err := exec.Command("sqlite3", database, ".timeout 20000", "INSERT INTO t VALUES(1)").CombinedOutput(); err != nil {
				t.Errorf("write on the primary: %v: %s", err, out)
				return
			}
		}
	})
}

// countVoters returns the number of voters in a host's status, or 0 if the host does not respond.
func countVoters(host string) (voters int) {
	resp, err := http.Get("http://" + host + ":7480/v1/status")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	var status api.Status
	_ = json.NewDecoder(resp.Body).Decode(&status) // an error leaves it empty
	for _, node := range status.Nodes {
		if node.Voter {
			voters++
		}
	}
	return voters
}

// sendAll performs the visits, checks the journal, and counts the failures of the kinds that may fail. Any other failure,
// and any changed body, stops the test.
func (e entrance) sendAll(t *testing.T, visits []visit, mayFail func(*visitKind) bool) (failures map[string]int) {
	t.Helper()
	var (
		group      errgroup.Group
		unexpected atomic.Int32
	)
	group.SetLimit(visitors)
	failed := make([]bool, len(visits))
	for i, v := range visits {
		if unexpected.Load() >= maxFailures {
			visits = visits[:i]
			break
		}
		group.Go(func() error {
			err := e.send(v)
			if failed[i] = err != nil; failed[i] && (!mayFail(v.kind) || errors.Is(err, errChangedBody)) {
				unexpected.Add(1)
				t.Errorf("%s (%s, %s of %d bytes): %v", e.id(v), v.kind.name, v.method, len(v.body), err)
			} else if err != nil {
				t.Logf("%s (%s): %v", e.id(v), v.kind.name, err)
			}
			return nil
		})
	}
	_ = group.Wait()
	runs, failures := readJournal(t, e.dir), map[string]int{}
	for i, v := range visits {
		want := 0
		if v.kind.path == "/write" && !v.kind.aborted {
			want = 1
		}
		if got := runs[e.id(v)]; got > want || got < want && !failed[i] {
			t.Errorf("%s (%s) ran %d times, want %d", e.id(v), v.kind.name, got, want)
		}
		if failed[i] {
			failures[v.kind.name]++
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	return failures
}

// readJournal returns how often the application has run each write.
func readJournal(t *testing.T, dir string) map[string]int {
	t.Helper()
	journal, err := os.ReadFile(filepath.Join(dir, "journal"))
	testenv.Must(t, err)
	runs := map[string]int{}
	for id := range strings.FieldsSeq(string(journal)) {
		runs[id]++
	}
	return runs
}
