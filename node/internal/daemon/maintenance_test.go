package daemon

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// While failover is paused, no node takes over from a stopped primary, and the remaining nodes report the
// pause.
func pauseIsReported(t *testing.T, w *trio) {
	old := w.primary()
	others := w.others(old)
	testenv.Must(t, w.client(others[0]).Pause(t.Context(), 10*time.Second))
	epoch := others[0].status().Epoch
	old.stop()
	others[0].waitFor("an election that makes no primary", func() bool { return max(others[0].status().Epoch, others[1].status().Epoch) > epoch })
	for _, n := range others {
		if st := n.status(); st.Paused == nil || st.Paused.By != others[0].cfg.Name || st.Role == api.RolePrimary || n.metric("lsnode_paused") != 1 {
			t.Errorf("%s: %+v", n.cfg.Name, st)
		}
	}
	w.restart(old)
	if n := w.primary(); n != old {
		t.Errorf("%s is primary", n.cfg.Name)
	}
	testenv.Must(t, w.client(old).Resume(t.Context(), 10*time.Second))
	if st := old.status(); st.Paused != nil {
		t.Errorf("paused still: %+v", st.Paused)
	}
}

// readonly tries to insert a row and reports whether SQLite rejected it because the database is read-only.
func readonly(t *testing.T, path string) bool {
	t.Helper()
	db, err := sql.Open("sqlite3", "file:"+path+"?mode=rw&_busy_timeout=5000")
	testenv.Must(t, err)
	defer db.Close()
	_, err = db.Exec("INSERT INTO t VALUES(9)")
	if err != nil && !strings.Contains(err.Error(), "readonly") {
		t.Fatal(err)
	}
	return err != nil
}

func (w *trio) awaitOnAll(what, name string, is func(api.Database) bool) {
	w.t.Helper()
	for _, n := range w.nodes {
		n.waitFor(what, func() bool { return is(n.database(name)) })
	}
}

// A database can be registered, unregistered and registered again while all nodes are running. An
// unregistered database is read-only until apply.Release turns it back into an ordinary SQLite file.
func registerWhileRunning(t *testing.T, w *trio) {
	primary := w.primary()
	file := filepath.Join(w.dir, "more.db")
	dbtest.CreateTable(t, file)
	ctx, wait := t.Context(), 20*time.Second
	c := w.client(primary)
	served := func(db api.Database) bool { return db.State.Served() }
	gone := func(db api.Database) bool { return db.State == "" }
	for path, name := range map[string]string{file + ".missing": "more", primary.path: "more", file: "app"} {
		if err := c.Register(ctx, name, path, wait); err == nil {
			t.Errorf("%s=%s was registered", name, path)
		}
	}
	if err := w.client(w.others(primary)[0]).Register(ctx, "more", file, wait); err == nil {
		t.Error("a follower has registered it")
	}
	testenv.Must(t, c.Register(ctx, "more", file, wait))
	w.awaitOnAll("the new database", "more", served)
	if readonly(t, file) {
		t.Error("it can't be written")
	}
	paths := map[*trioNode]string{}
	for _, n := range w.nodes {
		n.waitFor("the row", func() bool {
			return n.database("more").TXID == primary.database("more").TXID && n.database("more").LagTXIDs == 0
		})
		paths[n] = n.database("more").Path
	}
	testenv.Must(t, c.Unregister(ctx, "more", wait))
	w.awaitOnAll("its end", "more", gone)
	for n, path := range paths {
		if !readonly(t, path) {
			t.Errorf("%s: what is replicated no more can be written", n.cfg.Name)
		}
	}
	if err := c.Unregister(ctx, "more", wait); err == nil {
		t.Error("it was unregistered twice")
	}
	follower := w.others(primary)[0]
	follower.stop()
	w.restart(follower)
	w.waitStable()
	w.awaitOnAll("its end", "more", gone)

	testenv.Must(t, c.Register(ctx, "more", file, wait))
	w.awaitOnAll("it again", "more", served)
	before := primary.database("more").TXID
	if readonly(t, file) {
		t.Error("it can't be written again")
	}
	w.awaitOnAll("the next row", "more", func(db api.Database) bool { return db.TXID > before })
	w.wantEqualRows(paths)

	// Unregister the database, turn this primary's file into an ordinary writable database, and switch over.
	// Registering the database again would replace that file, which applications may be using. The new primary
	// must therefore refuse until the old primary's file is deleted.
	testenv.Must(t, c.Unregister(ctx, "more", wait))
	testenv.Must(t, apply.Release(ctx, file))
	_, err := c.Switchover(ctx, "", wait)
	testenv.Must(t, err)
	heir := w.primary(primary)
	w.waitStable()
	w.awaitOnAll("its end", "more", gone)
	if readonly(t, file) {
		t.Error("what was released can't be written after a switchover")
	}
	if err := w.client(heir).Register(ctx, "more", paths[heir], wait); err == nil || !strings.Contains(err.Error(), "node "+primary.cfg.Name+" has") {
		t.Errorf("registered while another node's file is in use: %v", err)
	}
	for _, suffix := range []string{"", "-wal", "-shm"} {
		_ = os.Remove(file + suffix)
	}
	testenv.Must(t, w.client(heir).Register(ctx, "more", paths[heir], wait))
	w.awaitOnAll("it on another primary", "more", served)
	before = heir.database("more").TXID
	if readonly(t, paths[heir]) || !readonly(t, file) {
		t.Error("the primary's can't be written, or another can")
	}
	w.awaitOnAll("the row of another primary", "more", func(db api.Database) bool { return db.TXID > before })
	w.wantEqualRows(paths)
}

// wantEqualRows checks that all replicas of a database have the same rows.
func (w *trio) wantEqualRows(paths map[*trioNode]string) {
	w.t.Helper()
	want := ""
	for n, path := range paths {
		if got := dbtest.Rows(w.t, path); want != "" && got != want {
			w.t.Errorf("%s has %s, another %s", n.cfg.Name, got, want)
		} else {
			want = got
		}
	}
}

// A reseed, which makes a follower repair its replica from the primary, leaves a damaged replica equal to the
// primary's database page by page.
func reseedFollower(t *testing.T, w *trio) {
	primary := w.primary()
	follower := w.others(primary)[0]
	c := w.client(primary)
	// Checkpoint the replica, then flip a bit in its file from a separate process. The nodes run inside the
	// test process, so closing the file here would drop their SQLite locks.
	dbtest.SQLite(t, follower.path, "PRAGMA wal_checkpoint(PASSIVE)")
	dbtest.Run(t, "python3", "-c", "import sys\nf=open(sys.argv[1],'r+b');f.seek(4096+4000);b=f.read(1);f.seek(4096+4000);f.write(bytes([b[0]^0x40]))", follower.path)
	for range 2 { // the second reseed runs on an undamaged replica
		// Reseed forces a repair of the replica, so the repair counter must increase. The counter may not start
		// at zero, because the node can also repair a replica on its own.
		before := follower.metric(`lsnode_repairs_total{database="app"}`)
		testenv.Must(t, c.Reseed(t.Context(), follower.cfg.Name, 30*time.Second))
		if got := follower.metric(`lsnode_repairs_total{database="app"}`); got <= before {
			t.Errorf("%v repairs, %v before", got, before)
		}
	}
	verified, err := c.Verify(t.Context(), "app", true, 30*time.Second)
	if err != nil || !verified.Equal() {
		t.Errorf("%+v, %v", verified, err)
	}
	for _, node := range []string{primary.cfg.Name, "nobody"} {
		if err := c.Reseed(t.Context(), node, 10*time.Second); err == nil {
			t.Errorf("%s was reseeded", node)
		}
	}
}

// An unregistered database stays unregistered across restarts, even though the configuration names it.
func TestUnregisteredInSpiteOfFlags(t *testing.T) { virtualtest.Run(t, testUnregisteredInSpiteOfFlags) }

func testUnregisteredInSpiteOfFlags(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, AuditInterval: -1, Embedded: true}
	n := start(t, cfg)
	n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	client := func() *api.Client {
		return &api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http, Token: strings.TrimSpace(string(token))}
	}
	testenv.Must(t, client().Unregister(t.Context(), "app", 10*time.Second))
	for range 2 {
		n.waitFor("a term as primary", func() bool { return n.status().Role == api.RolePrimary })
		if db := n.database("app"); db.State != "" || !readonly(t, path) {
			t.Errorf("%+v", db)
		}
		n.stop()
		n = start(t, cfg)
	}
	n.waitFor("a term as primary", func() bool { return n.status().Role == api.RolePrimary })
	testenv.Must(t, client().Register(t.Context(), "app", path, 10*time.Second))
	if readonly(t, path) {
		t.Error("it can't be written again")
	}
}

// Nodes that start with equivalent configurations bootstrap a single cluster automatically. One node has an
// existing database file, and all nodes end up with its content.
func TestStartedAlike(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	t.Parallel()
	dir := t.TempDir()
	token := "lsn1-" + strings.Repeat("a", 52)
	var peers []string
	for range 3 {
		peers = append(peers, freeAddress(t))
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var runs []*Running
	var mu sync.Mutex
	var starting sync.WaitGroup
	var paths []string
	for i, address := range peers {
		path := filepath.Join(dir, fmt.Sprintf("app%d", i), "app.db")
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		paths = append(paths, path)
		if i == 1 {
			dbtest.CreateTable(t, path)
			dbtest.SQLite(t, path, "INSERT INTO t VALUES(7)")
		}
		starting.Go(func() {
			r, err := Start(ctx, Config{
				Name: fmt.Sprintf("n%d", i), DataDir: filepath.Join(dir, fmt.Sprintf("n%d", i)), Listen: address, HTTP: "127.0.0.1:0",
				Databases: []Database{{Path: path}}, Peers: peers, Expect: 3, Token: token, Guard: []string{}, AuditInterval: -1,
				Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Error(err)
				stop() // The other nodes would wait for this one forever.
				return
			}
			mu.Lock()
			runs = append(runs, r)
			mu.Unlock()
		})
	}
	starting.Wait()
	clusters := map[string]bool{}
	for _, r := range runs {
		clusters[r.Status(ctx).Cluster] = true
	}
	if len(runs) != 3 || len(clusters) != 1 {
		t.Errorf("%d nodes, clusters %v", len(runs), clusters)
	}
	for _, path := range paths {
		for end := time.Now().Add(dbtest.Soon); dbtest.TrySQLite(path, "SELECT a FROM t") != "7"; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s has %s", path, dbtest.TrySQLite(path, "SELECT a FROM t"))
			}
		}
	}
	for _, r := range runs {
		wg.Go(func() { _ = r.Stop() })
	}
}
