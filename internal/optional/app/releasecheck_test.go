package app

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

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
		for _, c := range []struct {
			previous, next int32
			waits, broken  bool
		}{{200, 404, false, false}, {200, 500, true, true}, {302, 500, true, true}, {200, 503, true, false}, {500, 500, false, false}} {
			status.Store(c.previous)
			check := NewReleaseCheck(t.Context(), cfg)
			status.Store(c.next)
			first := check.Poll(t.Context())
			if check.Failing() != c.broken {
				t.Errorf("%+v: Failing() = %t", c, !c.broken)
			}
			check.errorsSince = check.errorsSince.Add(-errorPatience)
			if cfg.ExecHealth != "" {
				if err := check.Poll(t.Context()); errors.Is(err, ErrServerError) {
					t.Errorf("%+v: the application has no time to warm up", c)
				}
				check.errorsSince = check.errorsSince.Add(-warmUpPatience)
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
	if silent := NewReleaseCheck(t.Context(), cfg); silent.check.url != "" {
		t.Error("a previous release that does not respond counts as working")
	}
}
