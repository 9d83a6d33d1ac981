package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// tenantApp is a web application with one database per tenant, in the given directory. The URL's path names the
// tenant. PUT creates the tenant, PUT and POST add a row, and each response is the number of rows.
type tenantApp string

// ServeHTTP implements [http.Handler].
func (dir tenantApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var rows int64
	err := asService(func() (err error) {
		rows, err = dir.handle(r.Method, r.URL.Path)
		return err
	})
	switch {
	case errors.Is(err, os.ErrNotExist):
		http.NotFound(w, r)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		fmt.Fprint(w, rows)
	}
}

func (dir tenantApp) path(tenant string) string { return filepath.Join(string(dir), tenant, "main.db") }

func (dir tenantApp) handle(method, tenant string) (rows int64, err error) {
	create := method == http.MethodPut
	if create {
		if err := os.MkdirAll(filepath.Dir(dir.path(tenant)), 0o755); err != nil {
			return 0, err
		}
	}
	conn, err := app.Open(dir.path(tenant), app.Settings{Create: create, Busy: 5 * time.Second})
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if create {
		err = conn.Exec("PRAGMA journal_mode=wal; CREATE TABLE t(v)")
	}
	if err == nil && method != http.MethodGet {
		err = conn.Exec("INSERT INTO t VALUES(1)")
	}
	if err == nil {
		err = conn.Row("SELECT count(*) FROM t", &rows)
	}
	return rows, err
}

func tenantName(i int) string { return fmt.Sprintf("tenant%05d", i) }

// populate creates the first n tenants by copying one. Each gets about the given number of bytes of random data.
func (dir tenantApp) populate(n int, bytes int64) error {
	if _, err := dir.handle(http.MethodPut, tenantName(0)); err != nil {
		return err
	}
	if bytes > 0 {
		if err := dir.grow(tenantName(0), bytes); err != nil {
			return err
		}
	}
	content, err := os.ReadFile(dir.path(tenantName(0)))
	for i := 1; i < n && err == nil; i++ {
		path := dir.path(tenantName(i))
		err = errors.Join(os.Mkdir(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644))
	}
	return err
}

// grow adds a table with one row per page to a tenant.
func (dir tenantApp) grow(tenant string, bytes int64) error {
	conn, err := app.Open(dir.path(tenant), app.Settings{})
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Exec(fmt.Sprintf("CREATE TABLE history AS WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i < %d) "+
		"SELECT randomblob(4000) FROM n", bytes/pageSize))
}

// tenantSite is a cluster of three nodes. Each runs a tenantApp behind its proxy, with --proxy-sync.
type tenantSite struct {
	*testcluster.Cluster
	tenants int
	proxies map[*testcluster.Node]string
	apps    []*httptest.Server
}

// newSite creates a site with the given number and size of tenants, without starting its nodes.
func (b *bench) newSite(name string, tenants int, bytes int64, args ...string) (*tenantSite, error) {
	addresses, err := freeAddresses(3)
	if err != nil {
		return nil, err
	}
	c, err := b.cluster(name, testcluster.Options{Args: args, Databases: []string{}})
	if err != nil {
		return nil, err
	}
	s := &tenantSite{Cluster: c, tenants: tenants, proxies: map[*testcluster.Node]string{}}
	for i, n := range c.Nodes {
		dir := tenantApp(filepath.Join(c.Dir, n.Name, "tenants"))
		if err = errors.Join(err, os.MkdirAll(string(dir), 0o755)); i == 0 {
			err = errors.Join(err, dir.populate(tenants, bytes))
		}
		s.apps, s.proxies[n] = append(s.apps, httptest.NewServer(dir)), addresses[i]
		n.Args = append(n.Args, "--db-dir", string(dir), "--db-dir-nested", "--proxy-sync", "--proxy", addresses[i]+"="+s.apps[i].URL,
			"--exec-on", "always")
	}
	if err == nil {
		err = b.dropPrivileges(c)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// startSite starts a site with the given number and size of tenants, and waits until every node serves them.
func (b *bench) startSite(ctx context.Context, tenants int, bytes int64) (*tenantSite, error) {
	s, err := b.newSite(fmt.Sprint("tenants-", tenants, "-", bytes), tenants, bytes)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	if err = s.Start(ctx); err == nil {
		_, err = s.settle(ctx, nil)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// settle returns the primary once it serves all its databases, and the followers have all tenants. If a node is down,
// only the primary counts. Like a service manager, settle starts any other node that is not running.
func (s *tenantSite) settle(ctx context.Context, down *testcluster.Node) (*testcluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	// A status lists every database, so frequent polling would take a quarter of the machine.
	for ; ctx.Err() == nil; pause(ctx, time.Duration(100+s.tenants/2)*time.Millisecond) {
		behind := false
		for _, n := range s.Nodes {
			if n != down && !n.Running() {
				if err := s.StartNode(n); err != nil {
					return nil, err
				}
			}
			if down == nil && !behind {
				status, err := n.Status(ctx)
				behind = err != nil || served(status) != s.tenants
			}
		}
		if !behind {
			if primary, _ := s.PrimaryNow(ctx); primary != nil {
				return primary, nil
			}
		}
	}
	return nil, fmt.Errorf("wait for the cluster to serve %d tenants: %w", s.tenants, ctx.Err())
}

func (s *tenantSite) close() {
	s.Close()
	for _, server := range s.apps {
		server.Close()
	}
}

// followers returns the nodes other than the primary.
func (s *tenantSite) followers(primary *testcluster.Node) []*testcluster.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *testcluster.Node) bool { return n == primary })
}

// pids returns the process IDs of the nodes.
func (s *tenantSite) pids() (all []int) {
	for _, n := range s.Nodes {
		all = append(all, n.PID())
	}
	return all
}

// visitor is a client with cookies.
type visitor struct {
	site   *tenantSite
	client http.Client
	// mostAdded is the largest number of bytes that the proxy has added to a response's header.
	mostAdded int
}

func (s *tenantSite) newVisitor() *visitor {
	jar, _ := cookiejar.New(nil) // cannot fail without options
	return &visitor{site: s, client: http.Client{Jar: jar, Timeout: time.Minute}}
}

// errNoTenant is the error for status 404.
var errNoTenant = errors.New("the tenant does not exist")

// request sends a request to a node's proxy, and returns the name of the node that served it. Any status other than
// 200 is an error.
func (v *visitor) request(ctx context.Context, n *testcluster.Node, method, tenant string) (server string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+v.site.proxies[n]+"/"+tenant, nil)
	if err != nil {
		return "", err
	}
	resp, err := v.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	added := 0
	for name, values := range resp.Header {
		for _, value := range values {
			if name != "Date" && name != "Content-Type" && name != "Content-Length" {
				added += len(name + ": " + value + "\r\n")
			}
		}
	}
	v.mostAdded = max(v.mostAdded, added)
	body, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode == http.StatusNotFound:
		err = fmt.Errorf("%s %s on %s: %w", method, tenant, n, errNoTenant)
	case resp.StatusCode != http.StatusOK:
		err = fmt.Errorf("%s %s on %s: %s: %s", method, tenant, n, resp.Status, body)
	}
	return resp.Header.Get("Lsnode-Node"), err
}
