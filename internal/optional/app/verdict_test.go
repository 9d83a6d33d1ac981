package app

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestVerdictOnARelease(t *testing.T) {
	page := healthCheck{deploy: true, previous: 500}
	defaultAfter := func(previous int) healthCheck { return healthCheck{implicit: true, deploy: true, previous: previous} }
	for name, c := range map[string]struct {
		check      healthCheck
		status     int
		suspectFor time.Duration
		want       verdict
	}{
		"page works":                  {page, 200, 0, passed},
		"page redirects":              {page, 302, 0, passed},
		"page rejects the request":    {page, 400, time.Hour, pending},
		"page is silent":              {page, 0, time.Hour, pending},
		"page warms up":               {page, 500, 74 * time.Second, suspect},
		"page keeps failing":          {page, 500, 75 * time.Second, broken},
		"page has status 502":         {page, 502, time.Hour, pending},
		"page has status 503":         {page, 503, time.Hour, pending},
		"page has status 504":         {page, 504, time.Hour, pending},
		"page fails outside a deploy": {healthCheck{}, 500, time.Hour, pending},

		"default works":                  {defaultAfter(200), 200, 0, passed},
		"default is missing":             {defaultAfter(200), 404, 0, passed},
		"default is silent":              {defaultAfter(0), 0, time.Hour, pending},
		"default fails briefly":          {defaultAfter(200), 500, 4 * time.Second, suspect},
		"default keeps failing":          {defaultAfter(200), 500, 5 * time.Second, broken},
		"default fails as before":        {defaultAfter(500), 500, time.Hour, passed},
		"default is unavailable as ever": {defaultAfter(503), 503, time.Hour, passed},
		"default fails differently":      {defaultAfter(503), 500, time.Hour, broken},
		"default has no earlier status":  {defaultAfter(0), 500, time.Hour, broken},
		"default has status 502":         {defaultAfter(200), 502, time.Hour, pending},
		"default has status 504":         {defaultAfter(500), 504, time.Hour, pending},
		"default fails outside a deploy": {healthCheck{implicit: true}, 500, time.Hour, passed},
	} {
		if got := c.check.judge(c.status, c.suspectFor); got != c.want {
			t.Errorf("%s: verdict %d, want %d", name, got, c.want)
		}
	}
}

func TestRestartFailsIfTheHealthPageKeepsFailing(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for warmUpPatience")
	f := newRestartFixture(t)
	f.status.Store(http.StatusInternalServerError)
	if r := f.restart(2*warmUpPatience, never); !strings.Contains(r.Error, ErrServerError.Error()) {
		t.Errorf("Restart() = %+v, want %q", r, ErrServerError)
	}
}

func TestReleaseCheckCondemnsOnlyANewAndLastingServerError(t *testing.T) {
	var status atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "site.example" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		w.WriteHeader(int(status.Load()))
	}))
	defer server.Close()
	cfg := config.Config{Exec: "start", DataDir: t.TempDir(), Proxies: []proxy.Route{{Target: strings.TrimPrefix(server.URL, "http://")}}}
	visitors := origins{recent: []visit{{origin: origin{Host: "site.example"}}}}
	testenv.Must(t, visitors.store(cfg.DataDir))
	for _, cfg.ExecHealth = range []string{"", "/up"} {
		explicit := cfg.ExecHealth != ""
		for _, c := range []struct {
			previous, next int32
			waits, broken  bool
		}{{200, 404, false, false}, {200, 500, true, true}, {302, 500, true, true}, {200, 503, true, false},
			{500, 500, explicit, explicit}} {
			status.Store(c.previous)
			check := NewReleaseCheck(t.Context(), cfg)
			status.Store(c.next)
			first := check.Poll(t.Context())
			if check.Failing() != c.broken {
				t.Errorf("%+v: Failing() = %t", c, !c.broken)
			}
			check.suspectSince = check.suspectSince.Add(-errorPatience)
			if explicit {
				if err := check.Poll(t.Context()); errors.Is(err, ErrServerError) {
					t.Errorf("%+v: the application has no time to warm up", c)
				}
				check.suspectSince = check.suspectSince.Add(-warmUpPatience)
			}
			later := check.Poll(t.Context())
			if (first != nil) != c.waits || errors.Is(first, ErrServerError) || errors.Is(later, ErrServerError) != c.broken {
				t.Errorf("%q, %+v: first %v, later %v", cfg.ExecHealth, c, first, later)
			}
		}
	}
}

func TestReleaseCheckForgetsErrorsAfterARecovery(t *testing.T) {
	var status atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer server.Close()
	cfg := config.Config{Exec: "start", ExecHealth: server.URL, DataDir: t.TempDir()}
	status.Store(http.StatusOK)
	check := NewReleaseCheck(t.Context(), cfg)
	for _, next := range []int32{500, 200, 500, 503} {
		status.Store(next)
		if err := check.Poll(t.Context()); errors.Is(err, ErrServerError) || check.Failing() != (next == 500) {
			t.Errorf("status %d: Poll() = %v, Failing() = %t", next, err, check.Failing())
		}
	}
	server.Close()
	cfg.ExecHealth, cfg.Proxies = "", []proxy.Route{{Target: server.Listener.Addr().String()}}
	if silent := NewReleaseCheck(t.Context(), cfg); silent.check.deploy {
		t.Error("the default check compares with a previous release that does not respond")
	}
}

func TestReleaseCheckJudgesAnExplicitPageWithoutAPreviousResponse(t *testing.T) {
	var started atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !started.Load() {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer server.Close()
	check := NewReleaseCheck(t.Context(), config.Config{Exec: "start", ExecHealth: server.URL, DataDir: t.TempDir()})
	started.Store(true)
	if err := check.Poll(t.Context()); err == nil || !check.Failing() {
		t.Errorf("Poll() = %v, Failing() = %t; want the server error", err, check.Failing())
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := check.Poll(canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("Poll() = %v without a request, want %v", err, context.Canceled)
	}
}
