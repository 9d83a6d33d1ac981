package proxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// diesOnce is an application that drops the connection of its first request for /link.
func diesOnce(n *fakeNode) http.HandlerFunc {
	var died atomic.Bool
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/link" && !died.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		counter(n)(w, r)
	}
}

// forwardAll makes the followers forward every read.
func (w *fakeCluster) forwardAll() *fakeCluster {
	for _, n := range w.nodes {
		n.proxy.cfg.Supervisor.PrimaryOnly = true
	}
	return w
}

func TestOnlyAListedReadIsResentAfterThePrimaryHasReceivedIt(t *testing.T) {
	for name, c := range map[string]struct {
		rules            Rules
		status, requests int
	}{
		"unlisted":     {Rules{}, 502, 1},
		"without sync": {Rules{NoSync: true}, 502, 1},
		"listed":       {Rules{ReplicaPaths: []string{"/link"}}, 200, 2},
	} {
		for _, node := range []string{"n1", "n2"} {
			t.Run(name+" through "+node, func(t *testing.T) {
				w := newFakeCluster(t, c.rules, diesOnce).forwardAll()
				w.client().do(node, "GET", "/link", "").want(t, c.status, "")
				if got := w.node("n1").requests(); got != c.requests {
					t.Errorf("the application received %d requests, want %d", got, c.requests)
				}
			})
		}
	}
}

func TestReadThatBreaksOnThePrimaryGoesToNoFollower(t *testing.T) {
	w := newFakeCluster(t, Rules{}, diesOnce)
	w.standby = "n2"
	w.client().do("n1", "GET", "/link", "").want(t, 502, "may have processed")
	if got := w.node("n2").requests(); got != 0 {
		t.Errorf("the follower received %d requests", got)
	}
}

// During a change of role, the cluster's view and the application's role can disagree. The read may have written in both cases.
func TestReadIsNotResentIfEitherTheViewOrTheRoleSaysPrimary(t *testing.T) {
	for node, epoch := range map[string]uint64{"n1": 0, "n2": 1} {
		w := newFakeCluster(t, Rules{}, diesOnce)
		w.node(node).proxy.cfg.Supervisor.Epoch = func() uint64 { return epoch }
		w.client().do(node, "GET", "/link", "").want(t, 502, "may have processed")
		if got := w.node("n1").requests() + w.node("n2").requests(); got != 1 {
			t.Errorf("through %s, the applications received %d requests", node, got)
		}
	}
}

func TestReadOnAReusedConnectionIsResentOnce(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/link" {
				panic(http.ErrAbortHandler)
			}
		}
	})
	w.client().do("n1", "GET", "/", "").want(t, 200, "")
	w.client().do("n1", "GET", "/link", "").want(t, 502, "may have processed")
	if got := w.node("n1").requests() - 1; got != 2 {
		t.Errorf("the application received the read %d times, want 2", got)
	}
}

// stalls returns an application whose requests on the given node block until release is closed.
func stalls(node string, release <-chan struct{}) func(*fakeNode) http.HandlerFunc {
	return func(n *fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if n.name == node {
				select {
				case <-release:
				case <-r.Context().Done():
				}
			}
			counter(n)(w, r)
		}
	}
}

func (n *fakeNode) awaitRequest(t *testing.T) {
	t.Helper()
	testenv.Eventually(t, n.name+" receives a request", func() bool { return n.requests() > 0 })
}

func TestReadOnADeadPrimaryIsNotSentToItsSuccessor(t *testing.T) {
	w := newFakeCluster(t, Rules{}, stalls("n1", nil)).forwardAll()
	read := w.client().async("n2", "GET", "/link", "")
	w.node("n1").awaitRequest(t)
	w.mu.Lock()
	w.dead["n1"] = true
	w.mu.Unlock()
	w.elect("n3")
	(<-read).want(t, 502, "may have processed")
}

func TestOnlyUnlistedReadsOnThePrimaryAreAwaited(t *testing.T) {
	for node, awaited := range map[string]bool{"n1": true, "n2": false} {
		release := make(chan struct{})
		w := newFakeCluster(t, Rules{}, stalls(node, release))
		n, read := w.node(node), w.client().async(node, "GET", "/link", "")
		n.awaitRequest(t)
		limited, cancel := context.WithTimeout(t.Context(), map[bool]time.Duration{true: watchDelay, false: patience}[awaited])
		if n.proxy.AwaitUnlistedReads(limited); (limited.Err() != nil) != awaited {
			t.Errorf("%s: the wait ended with %v", node, limited.Err())
		}
		cancel()
		close(release)
		(<-read).want(t, 200, node+" reads")
		n.proxy.AwaitUnlistedReads(t.Context())
	}
}

func TestReadThatBreaksOnThePrimarysStandbyIsResent(t *testing.T) {
	w := newFakeCluster(t, Rules{}, diesOnce)
	w.standby = "n3"
	w.node("n1").enter(lifecycle.Restarting)
	w.node("n2").proxy.cfg.Supervisor.PrimaryOnly = true
	w.node("n2").proxy.cfg.Supervisor.Standby = func() string { return "" }
	w.client().do("n2", "GET", "/link", "").want(t, 200, "n3 reads")
}

func TestPrimaryServesNoUnlistedReadAsAStandby(t *testing.T) {
	primary := newFakeCluster(t, Rules{}, counter).node("n1")
	r, response := incoming("GET", "/link", nil), httptest.NewRecorder()
	r.Header.Set(headerNumber, "0")
	r.Header.Set(headerStandby, "")
	if primary.peers.ServeHTTP(response, r); !errors.Is(peerError(response.Header()), errRefused) || primary.requests() != 0 {
		t.Errorf("got status %d, %v", response.Code, response.Header())
	}
}

// crossedConn is a TCP connection to another node, whose next write waits for a callback.
type crossedConn struct {
	net.Conn
	beforeWrite *atomic.Pointer[func()]
}

func (c crossedConn) NetConn() net.Conn { return c.Conn }

func (c crossedConn) Write(p []byte) (int, error) {
	if do := c.beforeWrite.Swap(nil); do != nil {
		(*do)()
	}
	return c.Conn.Write(p)
}

// connectOverTCP lets n reuse its connections to other nodes. Each is served by the result of peers.
func (n *fakeNode) connectOverTCP(t *testing.T, peers func() *Peers, beforeWrite *atomic.Pointer[func()]) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { ln.Close(); n.proxy.CloseIdle() })
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			peers().Offer(conn)
		}
	}()
	n.proxy.peerTransport.dial = func(context.Context, string) (net.Conn, error) {
		n.dials.Add(1)
		conn, err := net.Dial("tcp", ln.Addr().String())
		return crossedConn{conn, beforeWrite}, err
	}
}

func TestRequestThatCrossesThePeersShutdownIsHeld(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		w := newFakeCluster(t, Rules{}, counter).forwardAll()
		primary, follower := w.node("n1"), w.node("n2")
		var serving atomic.Pointer[Peers]
		serving.Store(NewPeers([]*Proxy{primary.proxy}, primary.proxy.cfg.Logger))
		stopping := serving.Load()
		stopping.linger = 0
		stop := sync.OnceFunc(background.Run(func(ctx context.Context) { _ = stopping.Run(ctx) }))
		defer stop()
		var beforeWrite atomic.Pointer[func()]
		follower.connectOverTCP(t, serving.Load, &beforeWrite)
		w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")

		beforeWrite.Store(new(func() {
			stop()
			serving.Store(primary.peers)
		}))
		w.client().do("n2", method, "/link", "").want(t, 200, "n1 ")
		if requests, dials := primary.requests(), follower.dials.Load(); requests != 2 || dials != 2 {
			t.Errorf("%s: %d requests over %d connections, want 2 over 2", method, requests, dials)
		}
	}
}

func TestReadIsNotResentIfAReusedConnectionToThePrimaryBreaks(t *testing.T) {
	release := make(chan struct{})
	w := newFakeCluster(t, Rules{}, stalls("n1", release)).forwardAll()
	primary, follower := w.node("n1"), w.node("n2")
	follower.connectOverTCP(t, func() *Peers { return primary.peers }, new(atomic.Pointer[func()]))
	first := w.client().async("n2", "GET", "/", "")
	release <- struct{}{}
	(<-first).want(t, 200, "n1 reads")
	idle := follower.proxy.peerTransport.idle.pop("n1")
	follower.proxy.peerTransport.idle.put(idle)

	read := w.client().async("n2", "GET", "/link", "")
	testenv.Eventually(t, "the read arrives", func() bool { return primary.requests() == 2 })
	idle.close()
	(<-read).want(t, 502, "may have processed")
}

func TestPeerConnRefusesOnlyARequestThatHasNotBegun(t *testing.T) {
	for _, begun := range []bool{false, true} {
		sender, accepted := net.Pipe()
		conn := &lingerConn{Conn: &peerConn{Conn: &noDeadline{accepted}}}
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), lingerConnKey{}, conn), "GET", "/", nil)
		if begun && !beginRequest(r) {
			t.Error("an open connection accepts no request")
		}
		go conn.Close()
		response, err := http.ReadResponse(bufio.NewReader(sender), r)
		if refused := err == nil && errors.Is(peerError(response.Header), errRefused); refused == begun {
			t.Errorf("begun %t: got %+v, %v", begun, response, err)
		}
		if _, _ = io.ReadAll(sender); beginRequest(r) {
			t.Error("a closed connection accepts a request")
		}
	}
}

// noDeadline keeps a slow reader from failing a write to a pipe, which has no buffer.
type noDeadline struct{ net.Conn }

func (*noDeadline) SetWriteDeadline(time.Time) error { return nil }
