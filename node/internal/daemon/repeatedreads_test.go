package daemon

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// serveApplication runs the target of all hosts' proxies until the test ends.
func (l *life) serveApplication(handler http.HandlerFunc) {
	listener, err := l.net.Start("127.0.3.1").Listen(l.t.Context(), net.ListenConfig{}, applicationAddress)
	testenv.Must(l.t, err)
	application := &http.Server{Handler: handler}
	go application.Serve(listener)
	l.t.Cleanup(func() { application.Close() })
}

// visit sends a request to a host's proxy, and checks the response's status.
func (l *life) visit(client *http.Client, h *lifeHost, method string, want int) {
	l.t.Helper()
	got := 0
	l.await("a response from "+h.cfg.Name, l.background(func(ctx context.Context) {
		request, _ := http.NewRequestWithContext(ctx, method, "http://"+h.ip+":8080/", nil)
		if response, err := client.Do(request); err == nil {
			got = response.StatusCode
			response.Body.Close()
		}
	}))
	if got != want {
		l.fail("%s through %s has status %d, want %d", method, h, got, want)
	}
}

func TestReadsThatOnlyThePrimaryCanServeAreCountedAndGiveANotice(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.base.Timing = "wan"
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		l.base.ProxyRules = proxy.Rules{ReplicaPaths: []string{"/"}, Sync: true}
		primary, follower := l.addHost(Config{}), l.addHost(Config{Nonvoter: true})
		l.repair()
		l.readOnly = true
		primaryID := primary.node().cluster.Self()
		l.serveApplication(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasPrefix(r.Header.Get("Lsnode-Via"), primaryID) {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		client := virtualtest.HTTPClient(t)
		for range 40 {
			l.visit(client, follower, http.MethodGet, http.StatusOK)
			l.pass(5 * time.Second)
		}

		var st api.Status
		l.await("the follower's status", l.background(func(ctx context.Context) {
			st = follower.node().overviews.ClusterStatus(ctx, 5*time.Second)
		}))
		if !slices.ContainsFunc(st.Notices, func(f api.Finding) bool { return f.Code == health.CodeRepeatedReads }) {
			l.fail("notices = %+v, want one about the repeated reads", st.Notices)
		}
		if len(st.Problems) > 0 {
			l.fail("problems = %+v, although every visitor got the page", st.Problems)
		}
		scrape := httptest.NewRecorder()
		follower.node().databases.Metrics.Handler().ServeHTTP(scrape, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		if want := "lsnode_proxy_repeated_reads_total 40\n"; !strings.Contains(scrape.Body.String(), want) {
			l.fail("the follower's metrics lack %q", want)
		}
	})
}
