package daemon

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// asRunning returns the embedding API of a node. [Start] would need a guard, which cannot live in virtual time.
func asRunning(n *testNode) *Running {
	n.waitFor("a serving node", func() bool { return n.node.Load() != nil })
	r := new(Running)
	r.node.Store(n.node.Load())
	return r
}

// connectAndRun runs statements on a connection that stays open in this process.
func connectAndRun(t *testing.T, path, statements string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite3", path)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	_, err = db.Exec(statements)
	testenv.Must(t, err)
	return db
}

func expiringIn(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// emptyHost returns the configuration of a host that has neither the database app nor a tenant yet.
func emptyHost(t *testing.T, name, token string, peers ...string) Config {
	return Config{Name: name, DataDir: t.TempDir(), DBDir: t.TempDir(), Embedded: true, Token: token, Peers: peers,
		Databases: []Database{{Path: filepath.Join(t.TempDir(), "app.db")}}}
}

func TestReadyWaitsUntilTheDatabaseMayBeOpened(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		first := emptyHost(t, "n1", secure.NewToken().Reveal())
		n1 := start(t, first)
		testenv.Must(t, asRunning(n1).Ready(expiringIn(t, time.Minute)))
		second := emptyHost(t, "n2", first.Token, n1.peer())
		follower := asRunning(start(t, second))
		err := follower.Ready(expiringIn(t, 5*time.Second))
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), " app") {
			t.Fatalf("Ready() = %v on a follower without a replica, want a timeout that names the database", err)
		}
		connectAndRun(t, first.Databases[0].Path, "CREATE TABLE t(x)")
		testenv.Must(t, follower.Ready(expiringIn(t, time.Minute)))
		connectAndRun(t, second.Databases[0].Path, "SELECT * FROM t")
	})
}

func TestReadyFailsWhenTheNodeStops(t *testing.T) {
	r := &Running{done: make(chan struct{}), err: os.ErrPermission}
	go close(r.done)
	if err := r.Ready(t.Context()); !errors.Is(err, ErrStopped) || !errors.Is(err, r.err) {
		t.Errorf("Ready() = %v, want %v and the node's error", err, ErrStopped)
	}
}

func TestSyncWaitsOnlyForAFirstAdoption(t *testing.T) {
	t.Parallel()
	for name, sync := range map[string]func(*testNode, string) error{
		"HTTP": func(n *testNode, db string) error {
			client := api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http}
			_, err := client.Sync(n.t.Context(), db, time.Minute)
			return err
		},
		"embedded": func(n *testNode, db string) error {
			_, err := asRunning(n).Sync(expiringIn(n.t, time.Minute), db)
			return err
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			cfg := emptyHost(t, "n1", "")
			path := cfg.Databases[0].Path
			n := start(t, cfg)
			testenv.Must(t, asRunning(n).Ready(expiringIn(t, time.Minute)))
			wantRejected := func(what, db string) {
				t.Helper()
				began := time.Now()
				if err := sync(n, db); err == nil || time.Since(began) > time.Second {
					t.Errorf("a sync of %s returned %v after %v of virtual time, want an immediate error", what, err, time.Since(began))
				}
			}
			wantRejected("an unknown name", "shop")
			wantRejected("a missing file", "app")
			testenv.Must(t, os.WriteFile(path, []byte("not a database"), 0o644))
			wantRejected("a text file", "app")
			testenv.Must(t, os.Truncate(path, 0))
			n.waitFor("the empty file", func() bool { return n.state("app") == api.StateUnmade })
			wantRejected("an empty file", "app")

			connectAndRun(t, path, "CREATE TABLE t(x)")
			testenv.Must(t, sync(n, "app"))
			connectAndRun(t, filepath.Join(cfg.DBDir, "shop.db"), "CREATE TABLE t(x)")
			testenv.Must(t, sync(n, "shop"))
		})
	}
}

func TestWaitForAdoptionEndsWithTheTimeoutOrTheTerm(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cfg := emptyHost(t, "n1", "")
		n := start(t, cfg)
		n.stopMayFail = true
		running := asRunning(n)
		testenv.Must(t, running.Ready(expiringIn(t, time.Minute)))
		// The first transaction has spilled to the file, but never commits.
		connectAndRun(t, cfg.Databases[0].Path, "PRAGMA cache_size=1; BEGIN; CREATE TABLE t AS SELECT zeroblob(500000)")
		if _, err := running.Sync(expiringIn(t, 100*time.Millisecond), "app"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Sync() = %v, want a timeout", err)
		}
		term := n.node.Load().roles.Session()
		time.AfterFunc(100*time.Millisecond, func() { term.End(errors.New("ended by the test")) })
		if _, err := running.Sync(expiringIn(t, time.Minute), "app"); !errors.Is(err, api.ErrUnconfirmed) {
			t.Errorf("Sync() = %v, want %v", err, api.ErrUnconfirmed)
		}
	})
}

// Closing any descriptor of a database or its -shm drops the locks of all connections in the process.
func TestEmbeddedNodeKeepsTheApplicationsLocks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		archive := "file://" + t.TempDir()
		w := newTrio(t, func(c *Config) {
			if c.Archive = archive; c.Name == "n1" {
				connectAndRun(t, c.Databases[0].Path, "PRAGMA journal_mode=WAL; INSERT INTO t VALUES(1)")
			}
		})
		for _, n := range w.nodes[1:] {
			connectAndRun(t, n.path, "SELECT * FROM t")
		}
		check := func(step string, err error) {
			t.Helper()
			testenv.Must(t, err)
			for _, n := range w.nodes {
				for _, path := range []string{n.path, n.path + "-shm"} {
					if !testenv.HoldsPOSIXLock(path) {
						t.Fatalf("after %s, the application has no lock on %s", step, path)
					}
				}
			}
		}
		check("the bootstrap", nil)
		primary := w.primary().node.Load()
		_, err := primary.Verify(t.Context(), "app", true)
		check("a verification", err)
		_, err = primary.Snapshot(t.Context(), "app")
		check("a snapshot", err)
		time.Sleep(2 * flushInterval)
		check("the periodic tasks", nil)
		check("a switchover", primary.Switchover(t.Context(), "n2"))
		for _, n := range w.nodes[:2] { // a follower, and then the primary
			w.waitStable()
			n.stop()
			check("the stop of "+n.cfg.Name, nil)
			w.restart(n)
			w.waitStable()
			check("the start of "+n.cfg.Name, nil)
		}
		check("unregistering", w.primary().node.Load().registrar.Unregister(t.Context(), "app"))
		time.Sleep(5 * time.Second)
		check("closing the unregistered database", nil)
	})
}
