package app

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestHandoverGivesReadsTwoSeconds(t *testing.T) {
	f := newRestartFixture(t)
	var deadline time.Time
	f.drain = func(ctx context.Context) func() {
		deadline, _ = ctx.Deadline()
		return func() {}
	}
	began := time.Now()
	if f.Halt(t.Context()); deadline.Sub(began) < 2*time.Second {
		t.Errorf("the drain ends after %v", deadline.Sub(began))
	}
}

// openingPrimary is a new primary whose application serves reads before the databases are writable.
type openingPrimary struct{ proxy.Cluster }

func (openingPrimary) Self() (id, name string) { return "n1", "n1" }
func (openingPrimary) View() proxy.View        { return proxy.View{Primary: "n1", Readable: true} }
func (openingPrimary) Seen() proxy.Marks       { return proxy.Marks{Unknown: true} }

func TestShortPauseStillWaitsForAReadThatCannotBeResent(t *testing.T) {
	var began, ended atomic.Bool
	drained := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		began.Store(true)
		<-drained
		time.Sleep(20 * time.Millisecond)
		ended.Store(true)
	}))
	defer server.Close()
	front := proxy.New(proxy.Config{Cluster: openingPrimary{}, Route: proxy.Route{Target: server.Listener.Addr().String()},
		Supervisor: lifecycle.Supervisor{Epoch: func() uint64 { return 2 }}})
	a := &Supervisor{proxies: proxyGroup{all: []*proxy.Proxy{front}}}
	a.drain = func(ctx context.Context) func() {
		defer close(drained)
		return a.proxies.drain(ctx)
	}
	go front.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/link", nil))
	testenv.Eventually(t, "the read arrives", began.Load)
	if a.pause(t.Context(), 0)(); !ended.Load() {
		t.Error("the pause has ended before the read")
	}
}
