package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// Each host has its own network namespace, so all hosts use the same addresses.
const (
	proxyAddress   = "127.0.0.1:8080"
	tenantsAddress = "127.0.0.1:3000"
)

const (
	requestTimeout = time.Minute // longer than the proxy holds a request
	// replicaTimeout limits the wait for confirmed writes to reach all hosts at the end of a run. A lost write never does.
	replicaTimeout = 30 * time.Second
)

// requestKind is one kind of request that writes. Each host has one client per kind, so that a request that the proxy
// holds during a fault does not keep the other kinds from being tried.
type requestKind struct {
	method, path string
	tenants      int           // how many existing tenants it writes to; 0 creates a new one
	pause        time.Duration // mean time between two requests
}

var requestKinds = []requestKind{
	{http.MethodPost, "/signup", 0, time.Second},
	{http.MethodPost, "/import", 0, 2 * time.Second},
	{http.MethodPost, "/write", 2, 200 * time.Millisecond},
	{http.MethodGet, "/write", 1, 200 * time.Millisecond},
	{http.MethodPost, "/stream", 1, 200 * time.Millisecond},
	{http.MethodGet, "/stream", 1, 200 * time.Millisecond},
}

// tenantNames are the formats of the tenants' directory names.
var tenantNames = []string{"t%d", "t%d", "user%d@example.com", "did:plc:%d", "xn--t%d-kva"}

func tenantDir(n *testcluster.Node) string {
	return filepath.Join(filepath.Dir(n.DB(testcluster.DatabaseName)), "tenants")
}

// prepareTenants gives a node its proxy and its directory of tenants. The directory starts with a corrupt and an empty
// database, which no request uses, and which therefore must not fail any.
func prepareTenants(n *testcluster.Node) error {
	n.Args = append(n.Args, "--db-dir", tenantDir(n), "--db-dir-nested", "--proxy", proxyAddress+"="+tenantsAddress,
		"--proxy-sync", "--proxy-always-primary", "/write", "--proxy-always-primary", "/stream", "--exec-on", "always")
	for tenant, content := range map[string][]byte{"corrupt": bytes.Repeat([]byte("not a database"), 1000), "empty": nil} {
		path := app.TenantFile(tenantDir(n), tenant)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// startTenantsApp starts the web application behind a node's proxy.
func (s *scenario) startTenantsApp(n *testcluster.Node) (*app.Child, error) {
	if err := os.MkdirAll(tenantDir(n), 0o755); err != nil { // a fault may have emptied the disk
		return nil, err
	}
	return n.Space.Launcher(s.Apps).Start("tenants", "--db", tenantDir(n), "--listen", tenantsAddress)
}

// visitors are the clients of the proxies. Their record of the responses is the oracle: it is kept in the test's
// process and history file, where no fault reaches it.
type visitors struct {
	s      *scenario
	stop   context.CancelFunc
	wg     sync.WaitGroup
	lastID atomic.Int64

	mu       sync.Mutex
	requests []history.Request // finished requests; guarded by mu
	tenants  []string          // tenants whose signup was confirmed; guarded by mu
}

// startVisitors starts the clients. It returns nil, whose methods do nothing, if the workload does not use the proxy.
func (s *scenario) startVisitors(ctx context.Context) *visitors {
	if !s.work.proxied {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	v := &visitors{s: s, stop: stop}
	for i, n := range s.Nodes {
		for k, kind := range requestKinds {
			rng := rand.New(rand.NewPCG(s.plan.Seed, uint64(100*(i+1)+k)))
			v.wg.Go(func() { v.visit(ctx, n, kind, rng) })
		}
	}
	v.wg.Go(func() { v.abortImports(ctx) })
	return v
}

// abortImports keeps an import running that never commits. Only its effect on the other requests is checked.
func (v *visitors) abortImports(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		_, _ = send(ctx, v.s.Nodes[i%len(v.s.Nodes)], nil, http.MethodPost, fmt.Sprint("/abort?id=0&tenant=aborted", i))
		time.Sleep(10 * watchInterval)
	}
}

// failSignup creates a tenant and removes its files at about the time when the followers copy it. Whether the cluster
// then deletes or restores the tenant, a switchover must work afterward.
func (a *injector) failSignup() error {
	primary, err := a.WaitPrimary(a.ctx)
	if err != nil {
		return err
	}
	a.recordFault("a signup fails, and a switchover follows", primary, false)
	// The response depends on how far the tenant has come.
	_, _ = send(a.ctx, primary, nil, http.MethodPost, fmt.Sprint("/abandon?tenant=abandoned&id=", a.rng.IntN(300)))
	for {
		if _, err = primary.Run(a.ctx, "switchover"); err == nil || a.pause(time.Second, 2*time.Second) != nil {
			return err
		}
	}
}

// end cancels the requests in progress and waits for the clients to exit.
func (v *visitors) end() {
	if v != nil {
		v.stop()
		v.wg.Wait()
	}
}

// visit sends requests of one kind to a node's proxy until ctx is done. Like a browser, it returns the proxy's cookies.
func (v *visitors) visit(ctx context.Context, n *testcluster.Node, kind requestKind, rng *rand.Rand) {
	jar, _ := cookiejar.New(nil) // never fails
	pause := kind.pause
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Duration(rng.Int64N(2 * int64(pause)))):
		}
		r := history.Request{ID: v.lastID.Add(1), Kind: kind.method + " " + kind.path, Node: n.Name, From: app.Clock()}
		if kind.tenants == 0 {
			r.Tenants = []string{fmt.Sprintf(tenantNames[rng.IntN(len(tenantNames))], r.ID)}
		} else if r.Tenants = v.pickTenants(kind.tenants, rng); len(r.Tenants) == 0 {
			continue
		}
		query := "?" + url.Values{"id": {fmt.Sprint(r.ID)}, "tenant": r.Tenants}.Encode()
		var err error
		if r.Status, err = send(ctx, n, jar, kind.method, kind.path+query); err != nil {
			r.Error = err.Error()
		}
		r.Until = app.Clock()
		// A streamed response has sent its cookies before the commit, so they cannot cover it.
		if r.Confirmed() && kind.path != "/stream" {
			other := v.s.Nodes[rng.IntN(len(v.s.Nodes))]
			if status, _ := send(ctx, other, jar, http.MethodGet, "/read"+query); status == http.StatusNotFound {
				r.Unseen = other.Name
			}
		}
		v.s.file.Request(r)
		v.mu.Lock()
		v.requests = append(v.requests, r)
		if kind.tenants == 0 && r.Confirmed() {
			v.tenants = append(v.tenants, r.Tenants...)
			// Each tenant adds to the work of a failover, so a slow run would otherwise become ever slower.
			pause = kind.pause * time.Duration(1+len(v.tenants)/20)
		}
		v.mu.Unlock()
	}
}

// pickTenants returns up to count different tenants at random.
func (v *visitors) pickTenants(count int, rng *rand.Rand) (picked []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, i := range rng.Perm(len(v.tenants))[:min(count, len(v.tenants))] {
		picked = append(picked, v.tenants[i])
	}
	return picked
}

// send makes one request from the node's own host, so that a partition does not separate the client from that proxy.
// It returns an error unless the response is complete and successful.
func send(ctx context.Context, n *testcluster.Node, jar http.CookieJar, method, target string) (status int, err error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+proxyAddress+target, nil)
	if err != nil {
		return 0, err
	}
	// On a reused connection, net/http would itself resend a GET that fails.
	client := http.Client{Jar: jar, Timeout: requestTimeout, Transport: &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%.200s", bytes.TrimSpace(body))
	}
	return response.StatusCode, err
}

// finished returns the requests that have ended so far.
func (v *visitors) finished() []history.Request {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clip(v.requests)
}

// observeCalm lets the clients work without faults, and records the period, in which every request must succeed. It
// starts again if the primary changes, as it can on a busy machine.
func (v *visitors) observeCalm(ctx context.Context) error {
	if v == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if err := errors.Join(v.s.settle(ctx), v.awaitApps(ctx)); err != nil {
			return err
		}
		primary, err := v.s.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		before, errBefore := primary.Status(ctx)
		from := app.Clock()
		for ctx.Err() == nil && !v.sampled(from) {
			time.Sleep(watchInterval)
		}
		until := app.Clock()
		after, errAfter := primary.Status(ctx)
		if errBefore == nil && errAfter == nil && testcluster.IsPrimary(before) && testcluster.IsPrimary(after) &&
			before.Epoch == after.Epoch {
			v.s.file.Calm(history.Calm{From: from, Until: until})
			return nil
		}
	}
	return fmt.Errorf("wait for a period with one primary: %w", ctx.Err())
}

// awaitApps waits until each host's application responds through its proxy.
func (v *visitors) awaitApps(ctx context.Context) error {
	for _, n := range v.s.Nodes {
		for {
			_, err := send(ctx, n, nil, http.MethodGet, "/read?id=0")
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("wait for the application on %s: %w", n, err)
			}
			time.Sleep(watchInterval)
		}
	}
	return nil
}

// sampled reports whether enough requests have begun and ended since the given time: three of each kind, or any that
// failed.
func (v *visitors) sampled(since int64) bool {
	counts := map[string]int{}
	for _, r := range v.finished() {
		if r.From >= since {
			if !r.Confirmed() {
				return true
			}
			counts[r.Kind]++
		}
	}
	return len(counts) == len(requestKinds) && slices.Min(slices.Collect(maps.Values(counts))) >= 3
}

// collect records each host's content of every tenant that a request has named. The clients must have ended.
func (v *visitors) collect(ctx context.Context) error {
	if v == nil {
		return nil
	}
	confirmed := map[string][]int64{}
	for _, r := range v.finished() {
		for _, tenant := range r.Tenants {
			ids := confirmed[tenant]
			if r.Confirmed() {
				ids = append(ids, r.ID)
			}
			confirmed[tenant] = ids
		}
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	var errs []error
	for _, n := range v.s.Nodes {
		for tenant, want := range confirmed {
			ids, err := app.TenantRows(tenantDir(n), tenant)
			for ctx.Err() == nil && (err != nil || slices.ContainsFunc(want, func(id int64) bool { return !slices.Contains(ids, id) })) {
				time.Sleep(watchInterval)
				ids, err = app.TenantRows(tenantDir(n), tenant)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("read tenant %s on %s: %w", tenant, n, err))
			}
			v.s.file.TenantCopy(history.TenantCopy{Node: n.Name, Tenant: tenant, IDs: ids})
		}
	}
	return errors.Join(errs...)
}
