package app

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// namedSite is a running application that has passed its first default check, and has since had a visitor.
type namedSite struct {
	*restartFixture
	addressStatus atomic.Int32 // the response to a request without the site's name; initially 400, as in Django
	byAddress     atomic.Int32 // the number of such requests since the visit
}

// newNamedSite returns a site that serves page under its name.
func newNamedSite(t *testing.T, page http.HandlerFunc) *namedSite {
	s := new(namedSite)
	s.addressStatus.Store(http.StatusBadRequest)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "shop.example" {
			page(w, r)
			return
		}
		s.byAddress.Add(1)
		w.WriteHeader(int(s.addressStatus.Load()))
	}))
	t.Cleanup(server.Close)
	s.restartFixture = newRestartFixture(t, func(c *config.Config) {
		c.Proxies = []proxy.Route{{Target: server.Listener.Addr().String()}}
		c.ProxyRules.Hold = time.Hour // the process is never overdue
		c.ExecHealth = ""
		c.DataDir = t.TempDir()
	})
	s.awaitChecks(t)
	s.byAddress.Store(0)
	s.origins.add(httptest.NewRequest("GET", "http://shop.example/", nil))
	s.origins.ofPeers = func(context.Context) []origin {
		t.Error("the check waits for other nodes")
		return nil
	}
	return s
}

func (s *namedSite) awaitChecks(t *testing.T) {
	t.Helper()
	testenv.Eventually(t, "the checks end", func() bool { return s.isHealthy() && s.intent.guessUntil.Load() == nil })
}

// startAgain starts another process, outside a deploy.
func (s *namedSite) startAgain(t *testing.T) {
	t.Helper()
	s.Supervisor.promote(t.Context(), 2)
	testenv.Eventually(t, "the restart", func() bool { return s.StartedFor(2) })
}

func maintenancePage(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusServiceUnavailable)
}

func TestDefaultCheckUsesAndStoresAVisitorsName(t *testing.T) {
	t.Parallel()
	s := newNamedSite(t, func(http.ResponseWriter, *http.Request) {})
	s.startAgain(t)
	s.awaitChecks(t)
	s.timePage(t.Context(), s.healthCheckOf(s.next), time.Minute) // as after a slow start
	if got := s.byAddress.Load(); got != 0 {
		t.Errorf("the application rejected %d checks, want none", got)
	}
	_, err := os.Stat(originsPath(s.next.DataDir))
	testenv.Must(t, err)
}

func TestMaintenancePageUnderAVisitorsNameHoldsNoRequests(t *testing.T) {
	t.Parallel()
	s := newNamedSite(t, maintenancePage)
	// A deploy on a standby must not make the name the only one that the check tries.
	s.child.Want(child.Goal{})
	testenv.Eventually(t, "the application stops", func() bool { return !s.isHealthy() })
	s.recordBaseline(t.Context(), s.next)
	s.startAgain(t)
	s.awaitChecks(t)
}

func TestSlowPageUnderAVisitorsNameReleasesRequests(t *testing.T) {
	testenv.Extended(t, "waits for unknownPatience")
	t.Parallel()
	s := newNamedSite(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	s.startAgain(t)
	testenv.Eventually(t, "requests pass", func() bool { return s.phase() == lifecycle.Unknown })
}

// The home page may be slow, or call its own site through the proxy, which holds that call until the check has passed.
func TestOnlyADeployRequestsTheHomePageUnderAVisitorsName(t *testing.T) {
	t.Parallel()
	var home, other atomic.Int32
	s := newNamedSite(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			home.Add(1)
			return
		}
		other.Add(1)
		http.NotFound(w, r)
	})
	start := func(when string) {
		home.Store(0)
		other.Store(0)
		_, err := s.probe(t.Context(), s.healthCheckOf(s.next), child.State{Since: time.Now()})
		testenv.Must(t, err)
		if home.Load() != 0 || other.Load() != 1 {
			t.Errorf("%s, the check requests the home page %d times and another page %d times, want 0 and 1",
				when, home.Load(), other.Load())
		}
	}
	start("before a deploy")

	s.recordBaseline(t.Context(), s.next)
	check := s.healthCheckOf(s.next)
	check.deploy = true
	if status, err := s.probe(t.Context(), check, child.State{}); status != http.StatusOK {
		t.Errorf("a deploy's check returns %d, %v; want the home page's status 200", status, err)
	}
	start("after a deploy")
}

func TestApplicationThatLoadsUnderEveryNameGetsNoRequests(t *testing.T) {
	t.Parallel()
	s := newNamedSite(t, maintenancePage)
	s.addressStatus.Store(http.StatusServiceUnavailable)
	s.startAgain(t)
	testenv.Eventually(t, "the check is repeated", func() bool { return s.byAddress.Load() > 1 })
	if left := time.Until(*s.intent.guessUntil.Load()); left < startPatience {
		t.Errorf("requests are withheld for %s, want until the application has loaded", left)
	}
}

func TestPageThatNeverRespondsUnderAVisitorsNamePassesOnceOverdue(t *testing.T) {
	t.Parallel()
	s := newNamedSite(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	for age, want := range map[time.Duration]bool{0: false, 2 * time.Hour: true} {
		_, err := s.guess(t.Context(), s.healthCheckOf(s.next), child.State{Since: time.Now().Add(-age)})
		if passes := err == nil; passes != want {
			t.Errorf("after %s, the check passes = %t (%v), want %t", age, passes, err, want)
		}
	}
}
