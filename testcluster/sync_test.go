package testcluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// syncResponse is the HTTP status code and JSON body of the response to a sync request.
type syncResponse struct {
	Code     int
	Bookmark string   `json:"bookmark"`
	TXID     string   `json:"txid"`
	Nodes    []string `json:"nodes"`
	Error    string   `json:"error"`
	Synced   string   `json:"synced_txid"` // in an error response, the last TXID that a quorum has
}

// sync sends n a sync request for the default database.
func (w *world) sync(n *testcluster.Node, timeout time.Duration) (syncResponse, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: n.Dial}, Timeout: timeout + 20*time.Second}
	url := fmt.Sprintf("http://%s/v1/databases/%s/sync?timeout=%s", n.HTTP, testcluster.DatabaseName, timeout)
	res, err := client.Post(url, "", nil)
	if err != nil {
		return syncResponse{}, err
	}
	defer res.Body.Close()
	a := syncResponse{Code: res.StatusCode}
	return a, json.NewDecoder(res.Body).Decode(&a)
}

// lastCommit returns the position of the default database's last commit. The primary's status can be behind it,
// whereas a sync first reads the WAL to its end.
func (w *world) lastCommit() walstream.Position {
	w.t.Helper()
	end, err := walstream.ParseBookmark(w.mustSync(w.primary(), 30*time.Second, http.StatusOK).Bookmark)
	testenv.Must(w.t, err)
	return end
}

// mustSync sends n a sync request and fails the test unless the HTTP status is code.
func (w *world) mustSync(n *testcluster.Node, timeout time.Duration, code int) syncResponse {
	w.t.Helper()
	a, err := w.sync(n, timeout)
	testenv.Must(w.t, err)
	if a.Code != code {
		w.t.Fatalf("sync on %s: %+v, want %d", n.Name, a, code)
	}
	return a
}

// openDB opens a connection to n's database that is closed when the test ends.
func (w *world) openDB(n *testcluster.Node) *app.Conn {
	w.t.Helper()
	c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 10 * time.Second})
	testenv.Must(w.t, err)
	w.t.Cleanup(func() { c.Close() })
	return c
}

func add(c *app.Conn, row int64) error { return c.Exec("INSERT INTO item(n) VALUES(?)", row) }

// syncClients is a group of clients that each insert rows and sync after every insert.
type syncClients struct {
	wg    sync.WaitGroup
	mu    sync.Mutex
	acked []int64 // Numbers of the rows whose sync succeeded; guarded by mu.
	// grown is closed and replaced whenever another row has been synced. It is guarded by mu.
	grown chan struct{}
	ends  []error // final result of each finished client; guarded by mu
}

// startSyncClients starts clients on n that insert uniquely numbered rows, waiting for a quorum after each one.
// A client stops at its first error or at the row limit; 0 means no limit.
func (w *world) startSyncClients(n *testcluster.Node, count, most int, next *atomic.Int64) *syncClients {
	w.t.Helper()
	c := &syncClients{grown: make(chan struct{})}
	for range count {
		conn := w.openDB(n)
		c.wg.Go(func() {
			defer conn.Close()
			err := c.run(w, n, conn, most, next)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ends = append(c.ends, err)
		})
	}
	return c
}

func (c *syncClients) run(w *world, n *testcluster.Node, conn *app.Conn, most int, next *atomic.Int64) error {
	for i := 0; most == 0 || i < most; i++ {
		row := next.Add(1)
		if err := add(conn, row); err != nil {
			return err
		}
		a, err := w.sync(n, 30*time.Second)
		if err != nil {
			return err
		}
		if a.Code != http.StatusOK {
			return fmt.Errorf("sync: %+v", a)
		}
		c.mu.Lock()
		c.acked = append(c.acked, row)
		close(c.grown)
		c.grown = make(chan struct{})
		c.mu.Unlock()
	}
	return nil
}

// until waits until n rows have been synced.
func (c *syncClients) until(w *world, n int) {
	w.t.Helper()
	for {
		c.mu.Lock()
		have, ended, grown := len(c.acked), slices.Clone(c.ends), c.grown
		c.mu.Unlock()
		if have >= n {
			return
		}
		select {
		case <-grown:
		case <-time.After(time.Second):
			if len(ended) > 0 {
				w.t.Fatalf("clients have ended after %d rows: %v", have, ended)
			}
		case <-w.ctx.Done():
			w.t.Fatalf("%d rows are synced, want %d: %v", have, n, w.ctx.Err())
		}
	}
}

// wait waits for all clients to stop, and returns the synced rows and each client's result.
func (c *syncClients) wait() ([]int64, []error) {
	c.wg.Wait()
	return c.acked, c.ends
}

// checkRows fails the test unless n's database contains all the given rows.
func (w *world) checkRows(n *testcluster.Node, rows []int64) {
	w.t.Helper()
	c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 10 * time.Second})
	testenv.Must(w.t, err)
	defer c.Close()
	var text string
	testenv.Must(w.t, c.Row("SELECT json_group_array(n) FROM item", &text))
	var shown []int64
	testenv.Must(w.t, json.Unmarshal([]byte(text), &shown))
	slices.Sort(shown)
	var missing []int64
	for _, row := range rows {
		if _, ok := slices.BinarySearch(shown, row); !ok {
			missing = append(missing, row)
		}
	}
	if len(missing) > 0 {
		w.t.Fatalf("%s lacks %d of %d rows that were synced: %v", n.Name, len(missing), len(rows), missing)
	}
}

// checkConcurrentSyncs runs 16 concurrent clients that insert rows and sync after each insert. It checks that
// every sync succeeds and that every node has the rows.
func (w *world) checkConcurrentSyncs(primary *testcluster.Node) {
	w.t.Helper()
	var next atomic.Int64
	most := pick(10, 200)
	rows, ends := w.startSyncClients(primary, 16, most, &next).wait()
	testenv.Must(w.t, errors.Join(ends...))
	if len(rows) != 16*most {
		w.t.Errorf("%d rows are synced, want %d", len(rows), 16*most)
	}
	_, err := w.Compare(w.ctx)
	testenv.Must(w.t, err)
	for _, n := range w.Nodes {
		w.checkRows(n, rows)
	}
}

// TestSyncNeedsMajority checks that a sync needs a quorum and no more: it succeeds with one follower
// suspended, and times out with both suspended. Followers must reject sync requests and name the primary.
func TestSyncNeedsMajority(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 3*time.Minute, testcluster.Options{Args: calm})
	primary := w.primary()
	var followers []*testcluster.Node
	for _, n := range w.Nodes {
		if n != primary {
			followers = append(followers, n)
		}
	}
	w.checkConcurrentSyncs(primary)
	rows := w.openDB(primary)
	testenv.Must(w.t, add(rows, 1_000_001))
	out, err := primary.Run(w.ctx, "sync", testcluster.DatabaseName)
	testenv.Must(w.t, err)
	bookmark := strings.TrimSpace(out)
	if out != bookmark+"\n" || bookmark == "" {
		t.Errorf("sync printed %q, want a bookmark and nothing else", out)
	}
	for _, n := range followers {
		_, err := n.Run(w.ctx, "wait", testcluster.DatabaseName, bookmark, "--timeout", "30s")
		testenv.Must(w.t, err)
		w.checkRows(n, []int64{1_000_001})
		if a := w.mustSync(n, time.Second, http.StatusMisdirectedRequest); !strings.Contains(a.Error, primary.Name) {
			t.Errorf("%s does not name the primary: %s", n.Name, a.Error)
		}
	}

	testenv.Must(w.t, followers[0].Stop())
	testenv.Must(w.t, add(rows, 1_000_002))
	a := w.mustSync(primary, 20*time.Second, http.StatusOK)
	if want := []string{primary.Name, followers[1].Name}; !slices.Equal(a.Nodes, want) {
		t.Errorf("durable on %v, want %v", a.Nodes, want)
	}
	synced := a.TXID

	testenv.Must(w.t, followers[1].Stop())
	testenv.Must(w.t, add(rows, 1_000_003))
	a = w.mustSync(primary, time.Second, http.StatusGatewayTimeout)
	if a.Bookmark != "" || !strings.Contains(a.Error, "it is on "+primary.Name+":") {
		t.Errorf("without a majority: %+v, want where the commit is", a)
	}
	if a.Synced != synced {
		t.Errorf("without a majority: %+v, want %s as what a majority has", a, synced)
	}
	if s := w.status(primary).Database(testcluster.DatabaseName); s.SyncedTXID > synced {
		t.Errorf("status says that a majority has %s, it has %s", s.SyncedTXID, synced)
	}
	testenv.Must(w.t, followers[0].Cont())
	testenv.Must(w.t, followers[1].Cont())
}

// TestSyncedSurvivesPrimary kills the primary while clients commit and sync. The next primary must have
// every synced commit. In every other round one follower is suspended, so that only two nodes have the
// latest commits.
func TestSyncedSurvivesPrimary(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, time.Duration(pick(4, 20))*time.Minute, testcluster.Options{Args: calm})
	var (
		synced []int64
		next   atomic.Int64
	)
	for i := range testenv.ByTier(1, 2, 20) {
		testenv.Must(w.t, w.WaitSettled(w.ctx))
		old := w.primary()
		bank := w.writer(old, "bank", "--rate", "100")
		w.waitMore(bank, 20)
		away := w.Nodes[(slices.Index(w.Nodes, old)+1+i/2%2)%len(w.Nodes)]
		if i%2 == 0 {
			testenv.Must(w.t, away.Stop())
		}
		c := w.startSyncClients(old, 4, 0, &next)
		c.until(w, 20)
		w.pause(100 * time.Millisecond)
		old.Kill()
		bank.Kill()
		rows, ends := c.wait()
		synced = append(synced, rows...)
		t.Logf("kill %d of %s, without %s: %v: %d rows synced; then: %v", i+1, old.Name, away.Name, i%2 == 0, len(rows), ends[0])
		if i%2 == 0 {
			testenv.Must(w.t, away.Cont())
		}
		heir := w.primary(old)
		w.checkRows(heir, synced)
		testenv.Must(w.t, w.StartNode(old))
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	t.Logf("%+v", w.verify())
	for _, n := range w.Nodes {
		w.checkRows(n, synced)
	}
}

// TestVotersUnderSyncs checks that joining nodes become voters under a continuous stream of syncs. That is
// the hard case: new commits keep being acknowledged, so a joining node is nearly always slightly behind.
func TestVotersUnderSyncs(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "keeps a cluster under load")
	w := newWorld(t, time.Minute, testcluster.Options{Args: calm})
	first := w.Nodes[0]
	testenv.Must(w.t, w.StartNode(first))
	_, err := first.WaitFor(w.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(w.t, err)
	var next atomic.Int64
	c := w.startSyncClients(first, 4, 0, &next)
	c.until(w, 50)
	for _, n := range w.Nodes[1:] {
		testenv.Must(w.t, w.StartNode(n))
	}
	began := time.Now()
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	t.Logf("three voters after %v", time.Since(began).Round(time.Millisecond))
	w.mustSync(first, 10*time.Second, 200)
	first.Kill() // The clients stop, because their syncs now fail.
	rows, _ := c.wait()
	w.checkRows(w.primary(first), rows)
}

// TestSwitchoverUnderSyncs checks that a switchover to any voter succeeds while clients keep committing and
// waiting for a quorum. The target may be lagging, because a quorum need not include it.
func TestSwitchoverUnderSyncs(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "keeps a cluster under load")
	w := started(t, 2*time.Minute, testcluster.Options{Args: calm})
	var next atomic.Int64
	var synced []int64
	for i := range w.Nodes {
		old, heir := w.Nodes[i], w.Nodes[(i+1)%len(w.Nodes)]
		if i == 0 {
			// Put the first node in the primary role before the first round. Ignore any error from the command,
			// because the test waits for that node to be primary below.
			_, _ = heir.Run(w.ctx, "switchover", "--to", old.Name)
		}
		_, err := old.WaitFor(w.ctx, "it is primary", testcluster.IsPrimary)
		testenv.Must(w.t, err)
		c := w.startSyncClients(old, 4, 0, &next)
		c.until(w, 100)
		began := time.Now()
		_, err = heir.Run(w.ctx, "switchover", "--to", heir.Name)
		testenv.Must(w.t, err)
		rows, _ := c.wait() // The clients stop with an error once their node is no longer primary.
		synced = append(synced, rows...)
		t.Logf("from %s to %s in %v after %d syncs", old.Name, heir.Name, time.Since(began).Round(time.Millisecond), len(rows))
		w.checkRows(heir, synced)
	}
}
