package app

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Python's http.server responds to HEAD with 501 unless the application implements it, which would hide the status
// of every release.
func TestDefaultCheckFallsBackToGet(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(map[string]int{"HEAD": 501, "GET": 500}[r.Method])
	}))
	defer server.Close()
	if status, err := (healthCheck{url: server.URL, implicit: true, deploy: true, previous: 501}).probe(t.Context()); status != 500 || err == nil {
		t.Errorf("status %d, error %v", status, err)
	}
}

func TestDefaultCheckUsesGetIfServerHangsUpOnHead(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	if status, err := (healthCheck{url: server.URL, implicit: true}).probe(t.Context()); status != 200 || err != nil {
		t.Errorf("status %d, error %v", status, err)
	}
}

// A release that only returns 500 fails long before the timeout, and does not become the baseline for the next
// deploy. An error that a working release returns too is accepted.
func TestRestartComparesWithThePreviousRelease(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for errorPatience")
	f := newRestartFixture(t, func(c *config.Config) {
		c.Proxies, c.ExecHealth = []proxy.Route{{Target: strings.TrimPrefix(c.ExecHealth, "http://")}}, ""
	})
	f.onDrain = func() { f.status.Store(500) }
	for range 2 {
		if r := f.restart(time.Hour, never); !strings.Contains(r.Error, "status 500") || f.Status().State != api.ApplicationFailing {
			t.Fatalf("%+v, %+v", r, f.Status())
		}
	}
	f.status.Store(200)
	testenv.Eventually(t, "the application recovers", f.isHealthy)
	f.status.Store(500)
	if r := f.restart(time.Minute, never); r.Error != "" {
		t.Errorf("after a release that returned 500 too: %+v", r)
	}
}

// Like Django, the application rejects unknown hosts and redirects to HTTPS before it reaches the broken code.
func TestCheckAddressesTheApplicationAsClientsDo(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Host != "shop.example":
			w.WriteHeader(400)
		case r.Header.Get("X-Forwarded-Proto") != "https":
			w.WriteHeader(301)
		case r.Header.Get("Cookie") == "":
			w.WriteHeader(500)
		}
	}))
	defer server.Close()
	a := new(Supervisor)
	r := &router{Proxies: &Proxies{app: a, origins: &a.origins}}
	visit := httptest.NewRequest("GET", "http://shop.example/", nil)
	visit.Header = http.Header{"X-Forwarded-Proto": {"https"}, "Cookie": {"session=secret"}}
	r.Sample(0, visit)
	r.Sample(0, httptest.NewRequest("GET", "http://balancer.example/up", nil))
	r.Sample(1, httptest.NewRequest("GET", "http://other.example/", nil))
	for page, want := range map[string]int{"": 500, "/up": 500, server.URL: 400} {
		cfg := config.Config{ExecHealth: page, Proxies: []proxy.Route{{Target: server.Listener.Addr().String()}}}
		a.baseline.Store(&a.origins.list()[0])
		if status, _ := a.healthCheckOf(cfg).probe(t.Context()); status != want {
			t.Errorf("--exec-health %q: status %d, want %d", page, status, want)
		}
	}
}

// The application accepts only its tenants' host names. Its check passes once a visitor of an existing tenant has come,
// and without any visitor after the node's restart.
func TestCheckRemembersHostsAndSkipsDeletedTenants(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(cmp.Or(map[string]int{"acme.example": 200, "deleted.example": 404, "broken.example": 500}[r.Host], 400))
	}))
	defer server.Close()
	cfg := config.Config{Exec: "exec sleep 1000", ExecOn: config.ExecPrimary, DataDir: t.TempDir(), ExecHealth: "/up",
		Proxies: []proxy.Route{{Target: server.Listener.Addr().String()}}}
	for _, visitors := range [][]string{{"acme", "broken", "deleted"}, nil} {
		a := newLoneSupervisor(&role.Roles{Config: &cfg, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})
		end := a.Run(func() {})
		a.child.Want(child.Goal{Runs: true})
		for _, tenant := range visitors {
			testenv.Eventually(t, "the check fails", func() bool { return a.Status().Error != "" || a.isHealthy() })
			a.origins.add(httptest.NewRequest("GET", "http://"+tenant+".example/", nil))
		}
		testenv.Eventually(t, "the check passes", a.isHealthy)
		testenv.Eventually(t, "the hosts are stored", func() bool { _, err := os.Stat(originsPath(cfg.DataDir)); return err == nil })
		if a.recordBaseline(t.Context(), config.Config{Proxies: cfg.Proxies}); a.baseline.Load().Host != "acme.example" {
			t.Errorf("the default check would use %+v", a.baseline.Load())
		}
		_ = end()
	}
}

// The application accepts only its public host name, which only another node has seen.
func TestCheckBorrowsHostsOfOtherNodes(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(cmp.Or(map[string]int{"shop.example": 200}[r.Host], 400))
	}))
	defer server.Close()
	cfg := config.Config{Exec: "exec sleep 1000", ExecOn: config.ExecPrimary, DataDir: t.TempDir(), ExecHealth: "/up",
		Proxies: []proxy.Route{{Target: server.Listener.Addr().String()}}}
	a := newLoneSupervisor(&role.Roles{Config: &cfg, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})
	a.origins.ofPeers = func(context.Context) []origin { return []origin{{Host: "deleted.example"}, {Host: "shop.example"}} }
	end := a.Run(func() {})
	defer func() { _ = end() }()
	a.child.Want(child.Goal{Runs: true})
	testenv.Eventually(t, "the check passes", a.isHealthy)
	if a.recordBaseline(t.Context(), config.Config{Proxies: cfg.Proxies}); a.baseline.Load().Host != "shop.example" {
		t.Errorf("the default check would use %+v", a.baseline.Load())
	}
	if own := a.origins.list(); len(own) > 0 {
		t.Errorf("the node would pass on %v", own)
	}
}
