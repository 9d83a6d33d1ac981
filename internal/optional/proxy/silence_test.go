package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// virtualSite runs in virtual time. Its follower n2 forwards every request, at first to n1.
type virtualSite struct {
	*fakeCluster
	follower *fakeNode
	// handshake, if set, runs before each connection that the follower opens to n1.
	handshake  func(context.Context) error
	handshakes atomic.Int32
}

// newVirtualSite returns a site whose applications respond with the given handler.
func newVirtualSite(t *testing.T, rules Rules, app http.HandlerFunc) *virtualSite {
	s := &virtualSite{fakeCluster: &fakeCluster{t: t, primary: "n1", epoch: 1, changed: make(chan struct{})}}
	logger := slog.New(slog.DiscardHandler)
	for _, name := range []string{"n1", "n2", "n3"} {
		n := &fakeNode{w: s.fakeCluster, name: name}
		n.proxy = New(Config{Cluster: n, Rules: rules, Supervisor: lifecycle.Supervisor{PrimaryOnly: true}, Logger: logger})
		n.peers = NewPeers([]*Proxy{n.proxy}, logger)
		n.peers.linger = 0
		t.Cleanup(background.Run(func(ctx context.Context) { _ = n.peers.Run(ctx) }))
		t.Cleanup(n.proxy.CloseIdle)
		n.proxy.local.Transport = handlerTransport{n.recordRequests(app)}
		s.nodes = append(s.nodes, n)
	}
	s.follower = s.node("n2")
	s.follower.proxy.cfg.Cluster = siteFollower{s.follower, s}
	return s
}

// handlerTransport is an application without connections.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	attemptOf(r.Context()).sent.Store(true)
	recorder := httptest.NewRecorder()
	h.ServeHTTP(recorder, r)
	response := recorder.Result()
	response.Request = r
	return response, nil
}

// siteFollower counts and delays the connections to n1.
type siteFollower struct {
	*fakeNode
	site *virtualSite
}

func (f siteFollower) Dial(ctx context.Context, node string) (net.Conn, error) {
	if node == "n1" {
		if f.site.handshakes.Add(1); f.site.handshake != nil {
			if err := f.site.handshake(ctx); err != nil {
				return nil, err
			}
		}
	}
	return f.fakeNode.Dial(ctx, node)
}

func readsBody(_ http.ResponseWriter, r *http.Request) {
	if r.Body != nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
}

// upload sends a body to the follower, and returns the status. Only uploads reuse a pipe, which has no socket to inspect.
func (s *virtualSite) upload() int {
	response := httptest.NewRecorder()
	s.follower.proxy.ServeHTTP(response, incoming("POST", "/", strings.NewReader(strings.Repeat("x", 2*maxDirectBody))))
	return response.Code
}

// burst sends concurrent uploads, and waits for the given status.
func (s *virtualSite) burst(want int) {
	var clients sync.WaitGroup
	for range burstSize {
		clients.Go(func() {
			if got := s.upload(); got != want {
				s.t.Errorf("got status %d, want %d", got, want)
			}
		})
	}
	clients.Wait()
	synctest.Wait()
}

const burstSize = 8

// newSilentSite returns a site whose follower has idle connections to a primary that has just become silent.
func newSilentSite(t *testing.T, rules Rules) *virtualSite {
	s := newVirtualSite(t, rules, func(w http.ResponseWriter, r *http.Request) {
		readsBody(w, r)
		time.Sleep(10 * time.Millisecond)
	})
	s.burst(http.StatusOK)
	s.follower.missesHeartbeatsOf.Store(new("n1"))
	time.Sleep(contactLifetime)
	s.handshakes.Store(0)
	return s
}

func (s *virtualSite) wantHandshakes(want int32) {
	s.t.Helper()
	if got := s.handshakes.Load(); got != want {
		s.t.Errorf("the follower started %d handshakes with n1, want %d", got, want)
	}
}

func neverConnects(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestRequestsForASilentPrimaryGoToItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSilentSite(t, Rules{})
		s.handshake = neverConnects
		time.AfterFunc(2*time.Second, func() { s.elect("n3") })
		s.burst(http.StatusOK)
		if former, next := s.node("n1").requests()-burstSize, s.node("n3").requests(); former != 0 || next != burstSize {
			t.Errorf("the silent primary got %d requests, and its successor %d; want 0 and %d", former, next, burstSize)
		}
		s.wantHandshakes(1)
	})
}

func TestRequestsForASilentPrimaryWithoutSuccessorAreSafeToRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSilentSite(t, Rules{})
		s.handshake = neverConnects
		s.burst(http.StatusServiceUnavailable)
		if got := s.node("n1").requests() - burstSize; got != 0 {
			t.Errorf("the silent primary got %d requests", got)
		}
	})
}

func TestSlowPrimaryGetsOneHandshake(t *testing.T) {
	for _, rules := range []Rules{{}, {Hold: -1}} {
		synctest.Test(t, func(t *testing.T) {
			s := newSilentSite(t, rules)
			s.handshake = func(ctx context.Context) error {
				backoff.Sleep(ctx, time.Second)
				return ctx.Err()
			}
			for range 10 { // the responses replace the heartbeats
				s.burst(http.StatusOK)
				time.Sleep(contactLifetime / 2)
			}
			s.wantHandshakes(1)
		})
	}
}

func TestHeartbeatEndsTheWaitForAHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSilentSite(t, Rules{})
		s.handshake = neverConnects
		time.AfterFunc(time.Second, func() { s.follower.missesHeartbeatsOf.Store(nil) })
		s.burst(http.StatusOK)
		s.wantHandshakes(1)
	})
}

func TestFailedHandshakeIsSharedAndClosesTheIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSilentSite(t, Rules{Hold: -1})
		s.handshake = func(context.Context) error {
			time.Sleep(time.Second)
			return errors.New("no route to host")
		}
		s.burst(http.StatusServiceUnavailable)
		s.wantHandshakes(1)

		s.handshake = nil
		s.follower.missesHeartbeatsOf.Store(nil)
		s.burst(http.StatusOK)
		s.wantHandshakes(1 + burstSize)
	})
}

func TestPageIsNotWrittenToAnIdleConnectionOfASilentPrimary(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter).forwardAll()
	follower := w.node("n2")
	var serving atomic.Pointer[Peers]
	serving.Store(w.node("n1").peers)
	follower.connectOverTCP(t, serving.Load, new(atomic.Pointer[func()]))
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")

	probing, dial := make(chan struct{}, 1), follower.proxy.peerTransport.dial
	follower.proxy.peerTransport.dial = func(ctx context.Context, node string) (net.Conn, error) {
		if node != "n1" {
			return dial(ctx, node)
		}
		probing <- struct{}{}
		return nil, neverConnects(ctx)
	}
	follower.missesHeartbeatsOf.Store(new("n1"))
	follower.proxy.contact.record("") // lets the first response expire
	page := w.client().async("n2", "GET", "/", "")
	testenv.Eventually(t, "the follower probes the primary", func() bool { return len(probing) > 0 })
	serving.Store(w.node("n3").peers)
	w.elect("n3")
	(<-page).want(t, 200, "n3 reads")
}
