package app

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDefaultCheckWithholdsRequestsOnlyOnEvidence(t *testing.T) {
	testenv.Extended(t, "waits for guessPatience")
	t.Parallel()
	const silence, hangUp = -1, -2
	for name, c := range map[string]struct {
		previous, now   int32
		slow, withholds bool
	}{
		"503 at the first start":    {0, 503, false, false},
		"slow page":                 {200, silence, true, false},
		"504 of a slow page":        {200, 504, true, false},
		"502 of a slow page":        {200, 502, true, true},
		"hang-up after a usual 503": {503, hangUp, false, true},
		"unusual 503":               {200, 503, false, true},
		"unusual silence":           {404, silence, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var status atomic.Int32
			status.Store(http.StatusOK)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch s := status.Load(); s {
				case silence:
					<-r.Context().Done()
				case hangUp:
					panic(http.ErrAbortHandler)
				default:
					w.WriteHeader(int(s))
				}
			}))
			t.Cleanup(server.Close)
			f := newRestartFixture(t, func(c *config.Config) {
				c.Proxies, c.ExecHealth = []proxy.Route{{Target: server.Listener.Addr().String()}}, ""
				c.ProxyRules.Hold = time.Hour // the process is never overdue
			})
			testenv.Eventually(t, "the first check ends", func() bool { return f.intent.guessUntil.Load() == nil })
			status.Store(c.now)
			f.lastStatus.Store(c.previous)
			f.slowPage.Store(c.slow)
			f.Supervisor.promote(t.Context(), 2)
			testenv.Eventually(t, "the restart", func() bool { return f.StartedFor(2) })
			want := lifecycle.Unknown
			if c.withholds {
				want = lifecycle.Starting
				time.Sleep(2 * guessPatience(http.StatusOK, true)) // no event shows that the requests stay withheld
			}
			testenv.Eventually(t, "the expected phase", func() bool { return f.phase() == want })
		})
	}
}

// Servers such as gunicorn accept the first check before they have loaded the application.
func TestSlowStartIsNotMistakenForASlowPage(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	testenv.Eventually(t, "the page counts as prompt", func() bool {
		a := new(Supervisor)
		a.timePage(t.Context(), healthCheck{url: server.URL, implicit: true}, time.Minute)
		return !a.slowPage.Load()
	})
}
