package daemon

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// trio is a cluster of three voters in the test process. Each runs the same application behind its proxy.
type trio struct {
	t      *testing.T // the running subtest, or the parent test between subtests
	parent *testing.T
	dir    string
	token  string
	nodes  []*trioNode

	plannedElections uint64 // changes of primary that the running subtest has provoked
}

type trioNode struct {
	*testNode
	cfg       Config
	path      string // path of this node's database file
	proxyAddr string // address on which this node's proxy listens
}

// newTrio starts the three nodes. In real time they use WAN timing so that a short stall on a busy machine does not
// cause a failover. The configure functions adjust each node's configuration.
func newTrio(t *testing.T, configure ...func(*Config)) *trio {
	t.Helper()
	testenv.Extended(t, "starts real nodes")
	w := &trio{t: t, parent: t, dir: t.TempDir()}
	for i := range 3 {
		n := &trioNode{path: filepath.Join(w.dir, fmt.Sprintf("app%d", i+1), "app.db")}
		testenv.Must(t, os.MkdirAll(filepath.Dir(n.path), 0o755))
		app := &httptest.Server{Listener: virtualtest.Listen(t), Config: &http.Server{Handler: http.HandlerFunc(n.serve)}}
		app.Start()
		t.Cleanup(app.Close)
		n.proxyAddr = freeAddress(t)
		n.cfg = Config{
			Name: fmt.Sprintf("n%d", i+1), DataDir: filepath.Join(w.dir, fmt.Sprintf("n%d", i+1)),
			Databases: []Database{{Name: "app", Path: n.path}}, Proxies: []proxy.Route{{Listen: n.proxyAddr, Target: strings.TrimPrefix(app.URL, "http://")}},
			AuditInterval: -1, Embedded: true, Token: w.token, ProxyRules: proxy.Rules{Hold: dbtest.Soon},
		}
		if !vtime.Active() {
			n.cfg.Timing = "wan"
		}
		if i == 0 {
			dbtest.CreateTable(t, n.path)
		} else {
			n.cfg.Peers = []string{w.nodes[0].peer()}
		}
		for _, adjust := range configure {
			adjust(&n.cfg)
		}
		n.testNode = start(t, n.cfg)
		w.nodes = append(w.nodes, n)
		if i == 0 {
			n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
			token, err := os.ReadFile(filepath.Join(n.cfg.DataDir, "cluster.token"))
			testenv.Must(t, err)
			w.token = strings.TrimSpace(string(token))
		}
	}
	w.waitStable()
	return w
}

// subtest runs test once the cluster is stable. The test must leave all nodes running.
func (w *trio) subtest(name string, test func(t *testing.T, w *trio)) {
	w.parent.Run(name, func(t *testing.T) {
		w.setT(t)
		defer w.setT(w.parent)
		w.waitStable()
		w.plannedElections = 0
		defer w.reportUnplannedElection(w.epoch())
		test(t, w)
	})
}

func (w *trio) setT(t *testing.T) {
	w.t = t
	for _, n := range w.nodes {
		n.t = t
	}
}

// restart starts a node that was stopped.
func (w *trio) restart(n *trioNode) {
	w.t.Helper()
	n.testNode = start(w.parent, n.cfg)
	n.t = w.t
}

func freeAddress(t *testing.T) string {
	t.Helper()
	if vtime.Active() {
		l := virtualtest.Listen(t)
		defer l.Close()
		return l.Addr().String()
	}
	address, err := ports.Address()
	testenv.Must(t, err)
	return address
}

// serve is the test application. POST inserts a row. A successful response contains the node's name and the
// row count.
func (n *trioNode) serve(w http.ResponseWriter, r *http.Request) {
	db, err := sql.Open("sqlite3", "file:"+n.path+"?mode=rw&_busy_timeout=5000")
	if err == nil {
		defer db.Close()
		if r.Method == http.MethodPost {
			_, err = db.Exec("INSERT INTO t VALUES(1)")
		}
	}
	var rows int
	if err == nil {
		err = db.QueryRow("SELECT count(*) FROM t").Scan(&rows)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprintln(w, n.cfg.Name, rows)
}

func (r *testNode) status() (st api.Status) {
	r.t.Helper()
	_ = json.Unmarshal([]byte(r.get("/v1/status")), &st) // st stays empty if the node does not respond
	return st
}

func (r *testNode) database(name string) api.Database {
	for _, db := range r.status().Databases {
		if db.Name == name {
			return db
		}
	}
	return api.Database{}
}

func (r *testNode) state(name string) api.State { return r.database(name).State }

// waitStable waits until every node sees three voters and a primary, and serves the database.
func (w *trio) waitStable() {
	w.t.Helper()
	for _, n := range w.nodes {
		n.waitFor("a voter that serves", func() bool {
			st := n.status()
			voters := 0
			for _, m := range st.Nodes {
				if m.Voter {
					voters++
				}
			}
			return voters == 3 && st.Primary != "" && n.state("app").Served()
		})
	}
}

// primary waits until a node is primary and returns that node. If an argument is given, it skips that node.
func (w *trio) primary(except ...*trioNode) (found *trioNode) {
	w.t.Helper()
	w.nodes[0].waitFor("a primary", func() bool {
		for _, n := range w.nodes {
			if len(except) > 0 && n == except[0] {
				continue
			}
			if st := n.status(); st.Role == api.RolePrimary && n.state("app") == api.StatePrimary {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

func (w *trio) others(n *trioNode) (others []*trioNode) {
	for _, o := range w.nodes {
		if o != n {
			others = append(others, o)
		}
	}
	return others
}

// client returns an API client for a node, authorized to change the cluster.
func (w *trio) client(n *trioNode) *api.Client {
	return &api.Client{Address: strings.TrimPrefix(n.url, "http://"), HTTP: n.http, Token: w.token}
}

// TestTrio runs each subtest on a new three-node cluster.
func TestTrio(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *trio){
		"proxies through switchover":          proxiesThroughSwitchover,
		"proxy holds without primary":         proxyHoldsWithoutPrimary,
		"pause shows":                         pauseIsReported,
		"register while running":              registerWhileRunning,
		"follower forwards operator requests": followerForwards,
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) { test(t, newTrio(t)) })
	}
}

// TestTrioWithDamagedFiles runs the subtests that damage a file in real time, because they depend on its timestamps.
func TestTrioWithDamagedFiles(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	repeatIfMachineStalls(t, func() {
		w := newTrio(t)
		w.subtest("reseed follower", reseedFollower)
		w.subtest("page of the primary's file changed", pageChanged)
		w.subtest("file of the primary displaced", fileDisplaced)
	})
}

// browser is a test client that sends requests to the nodes' proxies in turn. It checks that the row count in
// the responses never decreases.
type browser struct {
	w      *trio
	http   *http.Client
	seen   int
	down   *atomic.Pointer[trioNode] // a stopped node to skip
	failed []string
	local  int // reads served by the node that received them
}

func (b *browser) visit(turn int) {
	n := b.w.nodes[turn%3]
	if b.down.Load() == n {
		return
	}
	method := http.MethodGet
	if turn%4 == 0 {
		method = http.MethodPost
	}
	r, err := http.NewRequest(method, "http://"+n.proxyAddr, nil)
	if err != nil {
		b.failed = append(b.failed, err.Error())
		return
	}
	answer, err := b.http.Do(r)
	if err != nil {
		if b.down.Load() != n {
			b.failed = append(b.failed, err.Error())
		}
		return
	}
	defer answer.Body.Close()
	var name string
	var rows int
	if _, err := fmt.Fscan(answer.Body, &name, &rows); err != nil || answer.StatusCode != 200 {
		b.failed = append(b.failed, fmt.Sprintf("%s on %s: %d %s %v", method, n.cfg.Name, answer.StatusCode, name, err))
		return
	}
	if rows < b.seen {
		b.failed = append(b.failed, fmt.Sprintf("%s on %s, answered by %s: %d rows, and it saw %d before", method, n.cfg.Name, name, rows, b.seen))
	}
	if b.seen = rows; method == http.MethodGet && name == n.cfg.Name {
		b.local++
	}
}

// Clients of any node's proxy never see the row count decrease, across switchovers and a primary's shutdown. No
// request to a running node fails.
func proxiesThroughSwitchover(t *testing.T, w *trio) {
	var (
		wg   sync.WaitGroup
		over atomic.Bool
		down atomic.Pointer[trioNode]
		all  []*browser
	)
	defer func() { over.Store(true); wg.Wait() }() // also stop the browsers if the test fails early
	for range 6 {
		jar, err := cookiejar.New(nil)
		testenv.Must(t, err)
		b := &browser{w: w, down: &down, http: &http.Client{Jar: jar, Transport: w.nodes[0].http.Transport, Timeout: dbtest.Soon}}
		all = append(all, b)
		wg.Go(func() {
			for turn := 0; !over.Load(); turn++ {
				b.visit(turn)
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	epoch := w.primary().status().Epoch
	for range 2 {
		old := w.primary()
		const fences = `lsnode_fences_total{database="app"}`
		before := old.metric(fences)
		_, err := w.client(old).Switchover(t.Context(), "", 20*time.Second)
		testenv.Must(t, err)
		old.waitFor("a count of the fence", func() bool { return old.metric(fences) == before+1 })
		w.waitStable()
	}
	old := w.primary()
	down.Store(old)
	old.stop()
	next := w.primary(old)
	rows := next.database("app").TXID
	next.waitFor("writes", func() bool { return next.database("app").TXID > rows })
	over.Store(true)
	wg.Wait()
	w.restart(old)
	if got := w.primary().status().Epoch; got != epoch+3 {
		t.Errorf("three changes of primary led from epoch %d to %d", epoch, got)
	}
	reads, local := 0, 0
	for _, b := range all {
		for _, text := range b.failed {
			t.Error(text)
		}
		reads, local = max(reads, b.seen), local+b.local
	}
	t.Logf("%d rows, %d reads answered where they were asked", reads, local)
	if reads < 10 || local < 10 {
		t.Error("too few")
	}
}

// A follower's proxy holds a write request while there is no primary.
func proxyHoldsWithoutPrimary(t *testing.T, w *trio) {
	old := w.primary()
	follower, other := w.others(old)[0], w.others(old)[1]
	testenv.Must(t, w.client(follower).Pause(t.Context(), 20*time.Second))
	old.stop()
	follower.waitFor("no primary", func() bool {
		return follower.status().Role != api.RolePrimary && other.status().Role != api.RolePrimary
	})
	done := make(chan string, 1)
	go func() {
		answer, err := follower.http.Post("http://"+follower.proxyAddr, "", nil)
		if err != nil {
			done <- err.Error()
			return
		}
		defer answer.Body.Close()
		done <- answer.Status
	}()
	select {
	case got := <-done:
		t.Fatalf("answered without a primary: %s", got)
	case <-time.After(300 * time.Millisecond):
	}
	testenv.Must(t, w.client(follower).Resume(t.Context(), 20*time.Second))
	if got := <-done; got != "200 OK" {
		t.Errorf("got %s", got)
	}
	w.restart(old)
}
