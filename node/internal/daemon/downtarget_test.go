package daemon

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStoppedServiceOnThePrimaryIsAProblemUntilItAccepts(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		applicationHost := l.net.Start("127.0.3.1")
		l.base.Timing = "wan"
		l.base.Proxies, l.base.ProxyRules.Hold = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}, -1
		primary, follower := l.addHost(Config{}), l.addHost(Config{Nonvoter: true})
		l.repair()
		l.readOnly = true
		client := virtualtest.HTTPClient(t)
		l.await("one read that both targets refuse", l.background(func(context.Context) {
			if response, err := client.Get("http://" + follower.ip + ":8080/"); err == nil {
				response.Body.Close()
			}
		}))
		l.pass(25 * time.Second)
		if found := l.problems(primary); len(found) > 0 {
			l.fail("problems = %+v, although the service may be restarting", found)
		}
		l.pass(7 * time.Second)
		found := l.problems(follower)
		if len(found) != 1 || found[0].Kind != health.KindApplication || found[0].Node != primary.cfg.Name || found[0].Transient {
			l.fail("problems = %+v, want a lasting problem of the primary's application", found)
		}
		testenv.Must(t, primary.node().readiness.Ready())

		listener, err := applicationHost.Listen(t.Context(), net.ListenConfig{}, applicationAddress)
		testenv.Must(t, err)
		application := &http.Server{}
		go application.Serve(listener)
		defer application.Close()
		l.awaitProblems()
	})
}

func TestDeadApplicationBehindAWebServerIsAProblemUntilAWriteSucceeds(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.base.Timing = "wan"
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		primary, follower := l.addHost(Config{}), l.addHost(Config{Nonvoter: true})
		l.repair()
		l.readOnly = true
		l.serveApplication(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodHead && r.Method != http.MethodPut { // these stand for a cached page and a repair
				w.WriteHeader(http.StatusBadGateway)
			}
		})
		client := virtualtest.HTTPClient(t)
		failFor30s := func(method string) {
			l.visit(client, primary, method, http.StatusBadGateway)
			for range 2 {
				l.pass(16 * time.Second)
				l.visit(client, primary, http.MethodHead, http.StatusOK)
				l.visit(client, follower, method, http.StatusBadGateway)
			}
		}
		failFor30s(http.MethodGet)
		if found := l.problems(follower); len(found) > 0 {
			l.fail("problems = %+v, although only reads have failed", found)
		}
		failFor30s(http.MethodPost)
		found := l.problems(follower)
		if len(found) != 1 || found[0].Kind != health.KindApplication || found[0].Node != primary.cfg.Name || found[0].Transient {
			l.fail("problems = %+v, want a lasting problem of the primary's application", found)
		}
		testenv.Must(t, primary.node().readiness.Ready())

		l.visit(client, follower, http.MethodPut, http.StatusOK)
		if found := l.problems(follower); len(found) > 0 {
			l.fail("problems = %+v after a successful write", found)
		}
	})
}
