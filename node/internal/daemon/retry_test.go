package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// queueSite is a cluster with synced writes and one host down. Its application never uses the second database, queue.
type queueSite struct {
	*trio
	leader, follower, down *trioNode
}

func newQueueSite(t *testing.T, proxied ...string) *queueSite {
	w := newTrio(t, func(cfg *Config) {
		path := filepath.Join(filepath.Dir(cfg.Databases[0].Path), "queue.db")
		cfg.Databases, cfg.ProxyRules.Sync = append(cfg.Databases, Database{Name: "queue", Path: path}), true
		cfg.ProxyRules.AlwaysPrimary, cfg.ProxyDatabases = []string{"*"}, proxied
		if len(cfg.Peers) == 0 {
			dbtest.CreateTable(t, path)
		}
	})
	primary := w.primary()
	down, follower := w.others(primary)[0], w.others(primary)[1]
	follower.waitFor("a replica", func() bool { return follower.state("queue") == api.StateStreaming })
	down.stop()
	w.nodes = []*trioNode{primary, follower}
	return &queueSite{w, primary, follower, down}
}

// want sends a request to the primary. A POST commits to app, and a PUT changes nothing, like a retry.
func (s *queueSite) want(method, when string, status int) {
	s.t.Helper()
	r, _ := http.NewRequest(method, "http://"+s.leader.proxyAddr, nil)
	resp, err := s.leader.http.Do(r)
	if err != nil {
		s.t.Error(err)
	} else if resp.Body.Close(); resp.StatusCode != status {
		s.t.Errorf("%s %s: got %s, want status %d", method, when, resp.Status, status)
	}
}

// commit writes to queue without a sync.
func (s *queueSite) commit() {
	dbtest.SQLite(s.t, s.leader.cfg.Databases[1].Path, "INSERT INTO t VALUES(1)")
	_, err := s.leader.node.Load().Committed(s.t.Context(), "queue")
	testenv.Must(s.t, err)
}

// commitFor writes to queue every three seconds, and returns right after a commit.
func (s *queueSite) commitFor(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; s.commit() {
		time.Sleep(3 * time.Second)
	}
}

// stall makes a commit to queue that the follower does not store until resume is called.
func (s *queueSite) stall() (resume func()) {
	resume = sync.OnceFunc(s.follower.node.Load().databases.Known("queue").LockContent())
	s.t.Cleanup(resume)
	s.commit() // The follower logs this commit, and then blocks.
	time.Sleep(time.Second)
	s.commit()
	return resume
}

// While a host is down, the remaining follower stops storing one tenant's commits. Any request may have read those, so
// no write is confirmed until that database counts as stalled. Pages stay readable, even on an always-primary path.
func TestStuckTenantDelaysSyncedWritesOnlyBriefly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newQueueSite(t)
		s.commit()
		s.want("POST", "after a commit outside the proxy", http.StatusOK)
		s.wantOnMajority(s.leader, "queue")

		resume := s.stall()
		s.want("GET", "right after the commit", http.StatusOK)
		began := time.Now()
		s.want("POST", "right after the commit", http.StatusOK)
		if took := time.Since(began); took < database.StuckAfter-time.Second {
			t.Errorf("the write skipped the database after %v", took)
		}

		s.commit()
		s.want("POST", "after another commit to the stuck database", http.StatusOK)

		resume()
		time.Sleep(time.Second)
		time.AfterFunc(8*time.Second, s.stall())
		s.want("POST", "when the tenant recovers during the wait", http.StatusOK)
		s.wantOnMajority(s.leader, "queue")
		if left := s.leader.node.Load().roles.Session().Unconfirmed.Recent(time.Now()); len(left) > 0 {
			t.Errorf("later requests still visit %v", left)
		}
	})
}

// Commits that reach a majority without a sync do not make their database count as stuck.
func TestRetryIsConfirmedBesideBackgroundWriter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newQueueSite(t)
		s.commitFor(30 * time.Second)
		time.AfterFunc(2*time.Second, s.stall())
		s.want("PUT", "after 30 s of unsynced commits", http.StatusOK)
		s.wantOnMajority(s.leader, "queue")
	})
}

func TestOnlyProxiedDatabaseIsNeverSkipped(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newQueueSite(t, "queue")
		s.stall()
		s.commitFor(database.StuckAfter + time.Second)
		s.want("PUT", "while the database is stuck", http.StatusServiceUnavailable)
	})
}

// Beside a witness, the primary keeps its role without the other host. Every written database then becomes stuck.
func TestNoDatabaseIsSkippedWithoutAQuorum(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newQueueSite(t)
		testenv.Succeeds(t, "the stopped host's removal", func() error {
			return s.leader.node.Load().Remove(t.Context(), s.down.cfg.Name)
		})
		start(t, Config{Name: "witness", DataDir: t.TempDir(), Witness: true, Embedded: true, Token: s.token, Peers: []string{s.leader.peer()}})
		s.waitStable()
		s.want("POST", "while both hosts run", http.StatusOK)
		s.follower.stop()
		s.commitFor(2 * database.StuckAfter)
		s.want("PUT", "while the other host is down", http.StatusServiceUnavailable)

		s.restart(s.follower)
		s.follower.waitServed("queue")
		s.waitStable()
		s.want("POST", "after that host's return", http.StatusOK)
	})
}

func TestOwnCommitToStuckDatabaseIsNotConfirmed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := newQueueSite(t)
		s.leader.path = s.leader.cfg.Databases[1].Path // the application now writes to queue
		s.stall()
		s.commitFor(database.StuckAfter + time.Second)
		s.want("PUT", "without a commit", http.StatusOK)
		s.want("POST", "with a commit", http.StatusBadGateway)
	})
}

// A request that changes nothing may have read a commit that a stalled capture has not even logged.
func TestSyncedRequestWaitsForUncapturedCommit(t *testing.T) {
	testenv.Extended(t, "outlasts a timeout")
	t.Parallel()
	dir, address := t.TempDir(), freeAddress(t)
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, 0) }))
	defer app.Close()
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Proxies: []proxy.Route{{Listen: address, Target: app.Listener.Addr().String()}}, ProxyRules: proxy.Rules{Sync: true}}
	host, b := &trioNode{testNode: start(t, cfg), cfg: cfg, proxyAddr: address}, newTenantBrowser(t)
	host.waitFor("a term as primary", func() bool { return host.state("app") == api.StatePrimary })
	n, stalled, resumed := host.node.Load(), make(chan struct{}), make(chan struct{})
	term, resume := n.roles.Session(), sync.OnceFunc(func() { close(resumed) })
	defer resume()
	term.OnWrite = sync.OnceFunc(func() { close(stalled); <-resumed })
	b.want(host, http.MethodPost, "", http.StatusOK, 0)

	dbtest.SQLite(t, path, "INSERT INTO t VALUES('stalls capture')")
	dbtest.Within(t, stalled, "the stall")
	term.Unconfirmed.Confirm("app", n.shared.TXLog.Last("app")) // only the next commit counts
	dbtest.SQLite(t, path, "INSERT INTO t VALUES('first attempt')")
	catalog.NextFileTick()
	time.AfterFunc(6*time.Second, resume) // longer than a request's own commits may take
	b.want(host, http.MethodPost, "", http.StatusOK, 0)
	select {
	case <-resumed:
	default:
		t.Error("the request was confirmed while capture was stalled")
	}
}

// executeSQL runs one statement on the database app with write permission.
func executeSQL(ctx context.Context, t *testing.T, n *Node, q httpapi.SQLRequest, statement string) httpapi.SQLAnswer {
	t.Helper()
	pipeline, err := json.Marshal(hrana.Pipeline{Requests: []hrana.Request{{Type: "execute", Stmt: &hrana.Stmt{SQL: &statement}}}})
	testenv.Must(t, err)
	q.Database, q.Write, q.Pipeline = "app", true, pipeline
	answer, err := n.SQL(ctx, q)
	testenv.Must(t, err)
	return answer
}

// A write that changes nothing waits for the archive, unless an earlier wait for the archive covers it.
func TestSQLRetryWaitsOnceForItsLevel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, store := filepath.Join(dir, "app.db"), filepath.Join(dir, "archive")
	dbtest.CreateTable(t, path)
	r := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Archive: "file://" + store, Worker: []string{os.Args[0], workerArgument}})
	r.waitFor("a term as primary", func() bool { return r.state("app") == api.StatePrimary })
	insert := func(id string, q httpapi.SQLRequest, timeout time.Duration, want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		a := executeSQL(ctx, t, r.node.Load(), q, "INSERT INTO t(rowid) VALUES("+id+") ON CONFLICT DO NOTHING")
		if !strings.Contains(string(a.Body), want) {
			t.Fatalf("got %s, want %s", a.Body, want)
		}
	}
	const ok = `"type":"ok"`
	majority, archive := httpapi.SQLRequest{}, httpapi.SQLRequest{Archived: true}
	insert("1", archive, dbtest.Soon, ok)
	d := r.node.Load().databases.Known("app")
	synced := d.LastSync.Load()
	restore := sync.OnceFunc((&testArchive{t: t, dir: store}).makeUnavailable())
	defer restore()
	insert("1", archive, dbtest.Soon, ok)
	if d.LastSync.Load() != synced {
		t.Error("a confirmed position was synced again")
	}

	insert("2", httpapi.SQLRequest{NoWait: true}, dbtest.Soon, ok)
	insert("2", majority, dbtest.Soon, ok)
	if !d.Synced(d.TXLog.Last(d.Name)) {
		t.Error("the retry did not sync its first attempt")
	}
	for range 2 { // a failed wait covers nothing
		insert("2", archive, 300*time.Millisecond, hrana.OutcomeUnknown)
	}
	restore()
	insert("2", archive, dbtest.Soon, ok)
}

// A call of lsnode_exec that changes nothing confirms the row that it finds, at the calling connection's level.
func TestExecRetryWaitsForItsLevel(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	dir := t.TempDir()
	path, store, so := filepath.Join(dir, "app.db"), filepath.Join(dir, "archive"), filepath.Join(dir, "lsnode.so")
	library, err := native.Load(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(so, library, 0o600))
	dbtest.CreateTable(t, path)
	r := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Archive: "file://" + store, Extension: true, Worker: []string{os.Args[0], workerArgument}})
	r.waitFor("a term as primary", func() bool { return r.state("app") == api.StatePrimary })
	run := func(level string, timeout time.Duration, sql, want string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "sqlite3", path, ".timeout 5000", ".load "+so,
			fmt.Sprintf("SELECT lsnode_commit_waits('%s', %g)", level, timeout.Seconds()), sql).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("%s: got %q, %v; want %q", sql, out, err, want)
		}
	}
	const (
		insert = "INSERT INTO t(rowid) VALUES(7) ON CONFLICT DO NOTHING"
		retry  = "SELECT 'changed ' || lsnode_exec('" + insert + "')"
	)
	run("archive", dbtest.Soon, "SELECT 'synced', lsnode_sync()", "synced|")
	d := r.node.Load().databases.Known("app")
	restore := sync.OnceFunc((&testArchive{t: t, dir: store}).makeUnavailable())
	defer restore()
	dbtest.SQLite(t, path, insert)
	synced := d.LastSync.Load()
	run("majority", dbtest.Soon, retry, "changed 0")
	if d.LastSync.Load().TXID == synced.TXID {
		t.Error("the retry did not sync its first attempt")
	}
	run("archive", time.Second, retry, "(28)")
	restore()
	run("archive", dbtest.Soon, retry, "changed 0")
}

// A read on the primary can see a commit that is still being captured. Its bookmark includes that commit.
func TestSQLReadWaitsForCapture(t *testing.T) {
	t.Parallel()
	n, path := startSQLPrimary(t, ":")
	application := dbtest.NewApplication(t, path)
	application.Run("PRAGMA synchronous=off; PRAGMA wal_autocheckpoint=0;")
	for range 10 {
		dbtest.WantOutput(t, application.Run("REPLACE INTO t(rowid, a) VALUES(1, randomblob(2000000));"), "")
		began := time.Now()
		read := executeSQL(t.Context(), t, n, httpapi.SQLRequest{}, "SELECT count(*) FROM t")
		if time.Since(began) >= time.Second {
			t.Log("the machine has stalled, so bookmarks may be older")
			return
		}
		if last, err := n.Committed(t.Context(), "app"); err != nil || read.At != last {
			t.Fatalf("the read has the position %s, want %s: %v", read.At, last, err)
		}
	}
}
