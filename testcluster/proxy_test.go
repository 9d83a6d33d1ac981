package testcluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// webCluster is a cluster with a web application on every node, each behind that node's lsnode proxy.
type webCluster struct {
	*world
	fronts  map[*testcluster.Node]string // address of each node's proxy
	targets map[*testcluster.Node]string // address of each node's application
	apps    map[*testcluster.Node]*app.Child
	down    sync.Map // set of nodes whose proxy may be down
}

// startWebCluster creates a webCluster and starts its nodes and applications.
func startWebCluster(t *testing.T, limit time.Duration, flags ...string) *webCluster {
	t.Helper()
	w := newWebCluster(t, limit, flags...)
	w.open()
	return w
}

// newWebCluster creates a webCluster without starting it. Every host serves reads.
func newWebCluster(t *testing.T, limit time.Duration, flags ...string) *webCluster {
	t.Helper()
	return newWebClusterWith(t, limit, testcluster.Options{Args: calm}, flags...)
}

// newWebClusterWith is like newWebCluster with the given options.
func newWebClusterWith(t *testing.T, limit time.Duration, options testcluster.Options, flags ...string) *webCluster {
	t.Helper()
	w := &webCluster{
		world: newWorld(t, limit, options), fronts: map[*testcluster.Node]string{},
		targets: map[*testcluster.Node]string{}, apps: map[*testcluster.Node]*app.Child{},
	}
	free, err := ports.Free(2 * len(w.Nodes))
	testenv.Must(w.t, err)
	for i, n := range w.Nodes {
		w.fronts[n], w.targets[n] = fmt.Sprintf("127.0.0.1:%d", free[2*i]), fmt.Sprintf("127.0.0.1:%d", free[2*i+1])
		n.Args = append(append(n.Args, "--proxy", w.fronts[n]+"="+w.targets[n], "--exec-on", "always"), flags...)
	}
	return w
}

// open starts all nodes and applications.
func (w *webCluster) open() {
	w.t.Helper()
	testenv.Must(w.t, w.Start(w.ctx))
	for _, n := range w.Nodes {
		w.apps[n] = w.web(n)
	}
}

// web starts the test web application on n's database.
func (w *webCluster) web(n *testcluster.Node) *app.Child {
	w.t.Helper()
	return w.app(n, "web", "--listen", w.targets[n], "--name", n.Name)
}

// pageOf sends request and decodes the application's response.
func pageOf(client *http.Client, request *http.Request) (page app.Page, err error) {
	answer, err := client.Do(request)
	if err != nil {
		return page, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return page, err
	}
	if answer.StatusCode != http.StatusOK {
		return page, &statusError{answer.StatusCode, string(text)}
	}
	return page, json.Unmarshal(text, &page)
}

// statusError is an HTTP response with a status other than 200.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return fmt.Sprintf("%d %.300s", e.code, e.text) }

// visitor simulates a browser that sends requests to random nodes. It checks that it reads its own writes.
// Unless the test kills primaries, it also checks that no response shows fewer rows than an earlier one. It is
// not safe for concurrent use.
type visitor struct {
	// deaths is set if the test kills primaries. A failover can lose commits, so a response may then show fewer
	// rows than an earlier one.
	deaths bool
	w      *webCluster
	id     int64
	rng    *rand.Rand
	http   *http.Client
	sent   int64 // sequence number of the last write sent
	acked  int64 // sequence number of the last write acknowledged
	seen   app.Page
	reads  int
	writes int
	local  map[string]int // By node name, the number of reads that the node's proxy passed to its own application.
	failed []string
}

func (w *webCluster) visitor(id int64) *visitor {
	jar, err := cookiejar.New(nil) // Cookies ignore ports, so the jar sends the same cookies to every node's proxy.
	testenv.Must(w.t, err)
	return &visitor{
		w: w, id: id, rng: rand.New(rand.NewPCG(w.rng.Uint64(), uint64(id))),
		http: &http.Client{Jar: jar, Timeout: 40 * time.Second}, local: map[string]int{},
	}
}

// visit sends one request to a random node. It does nothing if that node is marked as down.
func (v *visitor) visit() error {
	n := v.w.Nodes[v.rng.IntN(len(v.w.Nodes))]
	if _, down := v.w.down.Load(n); down {
		return nil
	}
	method := http.MethodGet
	if v.rng.IntN(3) == 0 {
		method = http.MethodPost
		v.sent++
	}
	url := fmt.Sprintf("http://%s/?client=%d&seq=%d", v.w.fronts[n], v.id, v.sent)
	request, err := http.NewRequestWithContext(v.w.ctx, method, url, nil)
	if err != nil {
		return err
	}
	page, err := pageOf(v.http, request)
	var status *statusError
	_, down := v.w.down.Load(n)
	switch {
	case errors.As(err, &status):
		v.failed = append(v.failed, fmt.Sprintf("%s on %s: %v", method, n.Name, err))
		return nil
	case err != nil && down:
		return nil // A connection error is expected, because the test killed this node.
	case err != nil:
		return fmt.Errorf("visitor %d: %s on %s: %w", v.id, method, n.Name, err)
	}
	return v.check(n, method, page)
}

// check verifies a response against the visitor's earlier writes and reads.
func (v *visitor) check(n *testcluster.Node, method string, page app.Page) error {
	if page.Seq < v.acked || page.All < v.seen.All && !v.deaths {
		return fmt.Errorf("visitor %d: %s on %s was answered by %s with %+v: it had seen %+v, and its write %d was answered",
			v.id, method, n.Name, page.Node, page, v.seen, v.acked)
	}
	if page.Seq > v.sent {
		return fmt.Errorf("visitor %d: %+v, and it sent no more than %d", v.id, page, v.sent)
	}
	v.seen = page
	if method == http.MethodPost {
		v.writes++
		v.acked = v.sent
		return nil
	}
	v.reads++
	if page.Node == n.Name {
		v.local[n.Name]++
	}
	return nil
}

// satisfied reports whether the simulated browser may stop. It must have completed a write, and at least two
// nodes must have served it a read from their own database file.
func (v *visitor) satisfied() bool { return v.writes > 0 && len(v.local) > 1 }

// startVisitors starts the given number of simulated browsers. The deaths argument must be true if the test
// kills primaries.
//
// The returned function stops the browsers and returns them. It first waits until each browser has either
// completed a minimum set of requests or failed.
func (w *webCluster) startVisitors(size int, deaths bool) (end func() []*visitor) {
	var (
		wg   sync.WaitGroup
		over atomic.Bool
		all  []*visitor
		errs = make([]error, size)
	)
	for i := range size {
		v := w.visitor(w.rng.Int64N(1 << 40))
		v.deaths = deaths
		all = append(all, v)
		wg.Go(func() {
			for errs[i] == nil && !(over.Load() && v.satisfied()) {
				errs[i] = v.visit()
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	return func() []*visitor {
		w.t.Helper()
		over.Store(true)
		wg.Wait()
		testenv.Must(w.t, errors.Join(errs...))
		return all
	}
}

// summarize logs the visitors' request counts and returns their failed requests.
func (w *webCluster) summarize(what string, all []*visitor) (failed []string) {
	reads, writes, local := 0, 0, map[string]int{}
	for _, v := range all {
		reads, writes = reads+v.reads, writes+v.writes
		for node, n := range v.local {
			local[node] += n
		}
		failed = append(failed, v.failed...)
		v.failed = nil
	}
	w.t.Logf("%s: %d reads, by the node's own application %v, %d writes, %d not answered: %q", what, reads, local, writes, len(failed), failed)
	return failed
}

// TestProxy checks read-your-writes and monotonic reads through the proxies of all nodes. During a switchover,
// requests may be delayed but must not fail. When the primary is killed, writes may fail, but listed reads through the
// surviving nodes must succeed.
func TestProxy(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := startWebCluster(t, 4*time.Minute, "--proxy-sync", "--proxy-replica-paths", "*")
	end := w.startVisitors(5, false)
	for range pick(1, 10) {
		w.pause(time.Second)
		old := w.primary()
		_, err := old.Run(w.ctx, "switchover")
		testenv.Must(w.t, err)
		testenv.Must(w.t, w.WaitSettled(w.ctx))
	}
	w.pause(time.Second)
	if failed := w.summarize("through switchovers", end()); len(failed) > 0 {
		t.Errorf("not answered: %q", failed)
	}
	end = w.startVisitors(5, true)
	for i := range pick(1, 10) {
		old := w.primary()
		w.pause(time.Second)
		w.down.Store(old, true)
		since := app.Clock()
		old.Kill()
		heir := w.primary(old)
		t.Logf("kill %d: %s after %s, %v", i+1, heir.Name, old.Name, time.Duration(app.Clock()-since).Round(time.Millisecond))
		w.pause(time.Second)
		testenv.Must(w.t, w.StartNode(old))
		testenv.Must(w.t, w.WaitSettled(w.ctx))
		w.down.Delete(old)
	}
	w.pause(time.Second)
	for _, failed := range w.summarize("through deaths", end()) {
		// Only a failed read is an error. A write is allowed to fail, because the primary may die while
		// handling it.
		if failed[:3] == "GET" {
			t.Error(failed)
		}
	}
	w.finishWebs()
}

// TestProxyOfStoppingPrimary shuts down a primary whose application has already exited. Requests waiting at
// the old primary's proxy must be served by the next primary's application, even if that application takes
// seconds to start.
func TestProxyOfStoppingPrimary(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := startWebCluster(t, 2*time.Minute)
	old := w.primary()
	for n, child := range w.apps {
		child.Kill()
		delete(w.apps, n)
	}
	const writes = 20
	answers := make(chan error, writes)
	for i := range writes {
		go func() {
			page, err := w.request(&http.Client{Timeout: 30 * time.Second}, http.MethodPost, w.fronts[old], int64(i+1))
			if err == nil && page.Node == old.Name {
				err = fmt.Errorf("%s has answered, whose application had ended", page.Node)
			}
			answers <- err
		}()
	}
	w.pause(200 * time.Millisecond)
	testenv.Must(w.t, old.Signal(syscall.SIGTERM))
	w.pause(4 * time.Second)
	for _, n := range w.Nodes {
		if n != old {
			w.apps[n] = w.web(n)
		}
	}
	for range writes {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
	if status := w.exitStatus(old); status != 0 {
		t.Errorf("it ends with status %d", status)
	}
}

// finishWebs stops the web applications and compares the replicas.
func (w *webCluster) finishWebs() {
	w.t.Helper()
	for _, c := range w.apps {
		w.finish(c)
	}
	w.t.Logf("%+v", w.verify())
}
