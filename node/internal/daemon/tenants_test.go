package daemon

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A read replica stores only the databases that match Config.Take, each in its tenant's directory.
func TestReplicaTakesSome(t *testing.T) { virtualtest.Run(t, testReplicaTakesSome) }

func testReplicaTakesSome(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), DBDir: filepath.Join(dir, "db1"), DBDirNested: true, AuditInterval: -1}
	for _, tenant := range []string{"eu", "us"} {
		testenv.Must(t, os.MkdirAll(filepath.Join(cfg.DBDir, tenant), 0o755))
		dbtest.CreateTable(t, filepath.Join(cfg.DBDir, tenant, "app.db"))
	}
	first := start(t, cfg)
	first.waitFor("a term as primary", func() bool {
		return first.state("eu--app") == api.StatePrimary && first.state("us--app") == api.StatePrimary
	})
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	cfg.Name, cfg.DataDir, cfg.DBDir = "n2", filepath.Join(dir, "n2"), filepath.Join(dir, "db2")
	cfg.Nonvoter, cfg.Take, cfg.Token, cfg.Peers = true, []string{"eu--*"}, strings.TrimSpace(string(token)), []string{first.peer()}
	testenv.Must(t, os.Mkdir(cfg.DBDir, 0o755))
	replica := start(t, cfg)
	replica.waitFor("copy", func() bool { return replica.state("eu--app") == api.StateStreaming })
	replica.waitFor("ready", func() bool { return strings.Contains(replica.get("/readyz"), "ready") })
	if got, want := dbtest.Rows(t, filepath.Join(cfg.DBDir, "eu", "app.db")), dbtest.Rows(t, filepath.Join(dir, "db1", "eu", "app.db")); got != want {
		t.Errorf("the copy has %q, want %q", got, want)
	}
	if _, err := os.Stat(filepath.Join(cfg.DBDir, "us")); !os.IsNotExist(err) {
		t.Errorf("there is a copy that was not to be taken: %v", err)
	}
	client := api.Client{Address: strings.TrimPrefix(first.url, "http://"), HTTP: first.http, Token: cfg.Token}
	for db, nodes := range map[string]int{"eu--app": 2, "us--app": 1} {
		v, err := client.Verify(t.Context(), db, false, dbtest.Soon)
		if err != nil || !v.Equal() || len(v.Nodes) != nodes {
			t.Errorf("%s: %+v, %v, want %d nodes", db, v, err, nodes)
		}
	}
}

// openFilesUnder counts this process's open descriptors for each file under dir, keyed by relative path.
func openFilesUnder(t *testing.T, dir string) map[string]int {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	testenv.Must(t, err)
	all := map[string]int{}
	for _, link := range links {
		if path, err := os.Readlink(link); err == nil && strings.HasPrefix(path, dir+"/") {
			all[strings.TrimPrefix(path, dir+"/")]++
		}
	}
	return all
}

// An idle database holds three file descriptors in the database directory and none in the node's state
// directory.
func TestOpenFilesAtRest(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), DBDir: filepath.Join(dir, "db"), AuditInterval: -1}
	testenv.Must(t, os.Mkdir(cfg.DBDir, 0o755))
	names := []string{"a", "b", "c"}
	for _, name := range names {
		dbtest.CreateTable(t, filepath.Join(cfg.DBDir, name+".db"))
	}
	n := start(t, cfg)
	for _, name := range names {
		n.waitFor(name, func() bool { return n.state(name) == api.StatePrimary })
	}
	n.waitFor("three open files for each", func() bool {
		open := 0
		for _, count := range openFilesUnder(t, cfg.DBDir) {
			open += count
		}
		return open == 3*len(names) && len(openFilesUnder(t, filepath.Join(cfg.DataDir, "state"))) == 0
	})
}

// Tenants with escaped names have the same path on a follower. A corrupt or empty tenant leaves both nodes ready.
func TestTenantsAreIndependent(t *testing.T) { virtualtest.Run(t, testTenantsAreIndependent) }

func testTenantsAreIndependent(t *testing.T) {
	dir := t.TempDir()
	primary, follower := newTenantHost(t, dir, "n1"), newTenantHost(t, dir, "n2")
	tenants := map[string]string{"kim_40example.com---app": "kim@example.com/app", "xn-_2dp1ai---a_3fb_25_23---": "xn--p1ai/a?b%#",
		"broken--app": "broken/app"}
	for _, file := range tenants {
		testenv.Must(t, os.Mkdir(filepath.Dir(primary.path(file)), 0o755))
		dbtest.SQLite(t, primary.path(file), "PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
	}
	testenv.Must(t, os.WriteFile(primary.path("garbage"), []byte(strings.Repeat("not a database", 1000)), 0o644))
	testenv.Must(t, os.WriteFile(primary.path("empty"), nil, 0o644))
	primary.cfg.DBDirNested, follower.cfg.DBDirNested = true, true
	primary.start().waitFor("the tenants", func() bool {
		return primary.state("broken--app") == api.StatePrimary && primary.state("garbage") == api.StateRefused
	})
	primary.awaitReady()

	// Now a registered database breaks too, before any other node has it.
	primary.stop()
	testenv.Must(t, os.WriteFile(primary.path("broken/app"), []byte(strings.Repeat("not a database", 1000)), 0o644))
	for _, suffix := range []string{"-wal", "-shm"} {
		testenv.Must(t, os.RemoveAll(primary.path("broken/app")+suffix))
	}
	testenv.Must(t, os.RemoveAll(filepath.Join(dir, "archive", "broken--app")))
	primary.start().waitFor("the rejection", func() bool { return primary.state("broken--app") == api.StateRefused })
	primary.awaitReady()
	follower.cfg.Nonvoter, follower.cfg.Token, follower.cfg.Peers = true, primary.token(), []string{primary.peer()}
	follower.start()
	delete(tenants, "broken--app")
	for name, file := range tenants {
		follower.waitFor(name, func() bool {
			return follower.state(name).Served() && dbtest.TrySQLite(follower.path(file), "SELECT * FROM t") == "1"
		})
	}
	follower.awaitReady()
	probes := httpapi.New(httpapi.Config{Backend: newHTTPBackend(follower.node.Load()), Health: follower.node.Load().readiness.replicaHealth}).Handler()
	follower.waitFor("/replica to pass", func() bool {
		w := httptest.NewRecorder()
		probes.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost/replica?max_lag=1m", nil))
		return w.Code == http.StatusOK
	})
}

func TestDiscoveredFileCanBeRegisteredUnderAnotherName(t *testing.T) {
	virtualtest.Run(t, testDiscoveredFileCanBeRegisteredUnderAnotherName)
}

func testDiscoveredFileCanBeRegisteredUnderAnotherName(t *testing.T) {
	const escaped = "kim_40example.com---"
	h := newTenantHost(t, t.TempDir(), "n1")
	path := h.path("kim@example.com")
	dbtest.CreateTable(t, path)
	h.start().waitFor("the discovery", func() bool { return h.state(escaped) == api.StatePrimary })
	n := h.node.Load()
	if err := n.registrar.Register(t.Context(), "not a name", path); err == nil || !n.cluster.State().IsRegistered(escaped) {
		t.Fatalf("an invalid name: %v; registered: %v", err, n.cluster.State().Databases)
	}
	testenv.Must(t, n.registrar.Register(t.Context(), "kim", path))
	_, err := n.registrar.Delete(t.Context(), escaped)
	testenv.Must(t, err)
	dbtest.SQLite(t, path, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(1)")
	_, err = n.Sync(t.Context(), "kim")
	if got := n.databases.Names(); err != nil || !slices.Equal(got, []string{"kim"}) {
		t.Errorf("databases %v: %v", got, err)
	}
}

func TestStopWithIdleTenantsNeedsNoArchive(t *testing.T) {
	virtualtest.Run(t, testStopWithIdleTenantsNeedsNoArchive)
}

func testStopWithIdleTenantsNeedsNoArchive(t *testing.T) {
	testenv.Extended(t, "archives ten databases and restarts")
	dir := t.TempDir()
	h := newTenantHost(t, dir, "n1")
	for i := range 10 {
		dbtest.CreateTable(t, h.path(fmt.Sprint("t", i)))
	}
	h.start().awaitReady()
	h.waitFor("the reports", func() bool { return len(h.node.Load().cluster.State().Archive) == 10 })
	h.stop()
	testenv.Must(t, os.RemoveAll(filepath.Join(dir, "archive")))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "archive"), nil, 0o644))
	h.start().awaitReady()
	testenv.Must(t, h.node.Load().archives().FlushOnShutdown(h.node.Load().roles.Session(), 0))
}
