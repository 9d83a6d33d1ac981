package node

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

	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/extension/native"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// While a host is down, the remaining follower stops storing one tenant's commits. Any request may have read those, so
// no write is confirmed, but only until the commits are old. Pages stay readable, even on an always-primary path.
func TestStuckTenantFailsSyncedWritesOnlyBriefly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t, func(cfg *Config) {
			path := filepath.Join(filepath.Dir(cfg.Databases[0].Path), "stuck.db")
			cfg.Databases, cfg.ProxyRules.Sync = append(cfg.Databases, Database{Name: "stuck", Path: path}), true
			cfg.ProxyRules.AlwaysPrimary = []string{"*"}
			if len(cfg.Peers) == 0 {
				dbtest.CreateTable(t, path)
			}
		})
		primary := w.primary()
		down, follower := w.others(primary)[0], w.others(primary)[1]
		post := func(when string, want int) {
			resp, err := primary.http.Post("http://"+primary.proxyAddr, "", nil)
			if err != nil {
				t.Error(err)
			} else if resp.Body.Close(); resp.StatusCode != want {
				t.Errorf("%s: got %s, want status %d", when, resp.Status, want)
			}
		}
		commit := func() {
			dbtest.SQLite(t, primary.cfg.Databases[1].Path, "INSERT INTO t VALUES(1)")
			_, err := primary.node.Load().Committed(t.Context(), "stuck")
			testenv.Must(t, err)
		}
		follower.waitFor("a replica", func() bool { return follower.state("stuck") == api.StateStreaming })
		down.stop()
		w.nodes = []*trioNode{primary, follower}
		commit()
		post("after a commit outside the proxy", http.StatusOK)
		w.wantOnMajority(primary, "stuck")

		resume := sync.OnceFunc(follower.node.Load().databases.Known("stuck").LockContent())
		defer resume()
		commit() // The follower logs this commit, and then blocks.
		time.Sleep(time.Second)
		commit()
		page, err := primary.http.Get("http://" + primary.proxyAddr)
		testenv.Must(t, err)
		if page.Body.Close(); page.StatusCode != http.StatusOK {
			t.Errorf("a page view right after the commit got %s", page.Status)
		}
		var requests sync.WaitGroup
		requests.Go(func() { post("right after the commit", http.StatusBadGateway) })
		time.Sleep(database.RetryWindow - time.Second)
		requests.Go(func() { post("while the commit is recent", http.StatusBadGateway) })
		time.Sleep(time.Second)
		post("once the commit is old, although another request still waits for it", http.StatusOK)
		requests.Wait()

		commit()
		time.AfterFunc(15*time.Second, resume) // like a large import, this takes longer than a request's own commits may
		post("when the tenant recovers during the wait", http.StatusOK)
		w.wantOnMajority(primary, "stuck")
		if left := primary.node.Load().roles.Session().Unconfirmed.Recent(time.Now()); len(left) > 0 {
			t.Errorf("later requests still visit %v", left)
		}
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
func executeSQL(ctx context.Context, t *testing.T, n *Node, q api.SQLRequest, statement string) api.SQLAnswer {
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
	insert := func(id string, q api.SQLRequest, timeout time.Duration, want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		a := executeSQL(ctx, t, r.node.Load(), q, "INSERT INTO t(rowid) VALUES("+id+") ON CONFLICT DO NOTHING")
		if !strings.Contains(string(a.Body), want) {
			t.Fatalf("got %s, want %s", a.Body, want)
		}
	}
	const ok = `"type":"ok"`
	majority, archive := api.SQLRequest{}, api.SQLRequest{Archived: true}
	insert("1", archive, dbtest.Soon, ok)
	d := r.node.Load().databases.Known("app")
	synced := d.LastSync.Load()
	restore := sync.OnceFunc((&testArchive{t: t, dir: store}).makeUnavailable())
	defer restore()
	insert("1", archive, dbtest.Soon, ok)
	if d.LastSync.Load() != synced {
		t.Error("a confirmed position was synced again")
	}

	insert("2", api.SQLRequest{NoWait: true}, dbtest.Soon, ok)
	insert("2", majority, dbtest.Soon, ok)
	if !d.LogSynced(synced.Epoch) {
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
		read := executeSQL(t.Context(), t, n, api.SQLRequest{}, "SELECT count(*) FROM t")
		if time.Since(began) >= time.Second {
			t.Log("the machine has stalled, so bookmarks may be older")
			return
		}
		if last, err := n.Committed(t.Context(), "app"); err != nil || read.At != last {
			t.Fatalf("the read has the position %s, want %s: %v", read.At, last, err)
		}
	}
}
