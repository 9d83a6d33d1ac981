package app

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOutageMustLastWithoutABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		const recovery = shortStop - time.Second
		down := awaitSteady(t.Context(), func() bool { return time.Since(began) != recovery })
		if got, want := time.Since(began), recovery+targetProbeInterval+shortStop; !down || got != want {
			t.Errorf("got %t after %v, want true after %v", down, got, want)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if awaitSteady(ctx, func() bool { return false }) {
			t.Error("a working site counts as down")
		}
	})
}

func TestApplicationThatWasStoppedBeforeTheCommandIsNoOutage(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	a := &Supervisor{Roles: &role.Roles{Config: &config.Config{Proxies: []proxy.Route{{Target: server.Listener.Addr().String()}}}}}
	if a.noteMaintenance(t.Context()); a.maintenance.Load() {
		t.Error("a running application counts as stopped for maintenance")
	}
	server.Close()
	if a.noteMaintenance(t.Context()); a.awaitOutage(t.Context()) {
		t.Error("the maintenance counts as an outage")
	}
}

func TestOutageProbeCountsOnlyRefusalsAndBadGateways(t *testing.T) {
	var status, requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(int(status.Load()))
	}))
	defer server.Close()
	probe := outageProbe{app: new(Supervisor), target: server.Listener.Addr().String()}
	for _, s := range []int32{200, 404, 500, 502, 503, 504, 400} {
		status.Store(s)
		if down := probe.isDown(t.Context()); down != (s == http.StatusBadGateway) {
			t.Errorf("with status %d, the target is down: %t", s, down)
		}
	}
	status.Store(http.StatusBadGateway)
	if before := requests.Load(); probe.isDown(t.Context()) || requests.Load() != before {
		t.Error("the probe has repeated a request for a host name that the application rejects")
	}
	probe.app.origins.add(httptest.NewRequest(http.MethodGet, "http://site.example/", nil))
	if !probe.isDown(t.Context()) {
		t.Error("the probe does not use a visitor's name")
	}
	server.Close()
	if !probe.isDown(t.Context()) {
		t.Error("a closed port counts as up")
	}
}

func TestFailingProbeIsNoOutageWhileVisitorsAreServed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		closed := virtualtest.Listen(t)
		testenv.Must(t, closed.Close())
		cfg := config.Config{Proxies: []proxy.Route{{Target: closed.Addr().String()}, {}}}
		for served, wantOutage := range []bool{false, true} { // the second proxy leads to another program
			a := &Supervisor{Roles: &role.Roles{Config: &cfg}}
			ctx, cancel := context.WithTimeout(virtualtest.Context(t), time.Minute)
			go func() {
				for backoff.Sleep(ctx, time.Second) {
					a.noteResponse(served)
				}
			}()
			if got := a.awaitOutage(ctx); got != wantOutage {
				t.Errorf("with visitors on proxy %d, outage = %t", served, got)
			}
			cancel()
		}
	})
}
