package proxy

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startRelease starts another application, and returns its address.
func startRelease(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// serveEvents responds to /events with a stream that never ends, and reports whether it did.
func serveEvents(w http.ResponseWriter, r *http.Request, closed chan<- struct{}) bool {
	if r.URL.Path != "/events" {
		return false
	}
	w.Header().Set("Content-Type", "text/event-stream")
	_ = http.NewResponseController(w).Flush()
	<-r.Context().Done()
	close(closed)
	return true
}

func openEvents(t *testing.T, n *fakeNode, method string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, n.front.URL+"/events", nil)
	testenv.Must(t, err)
	stream, err := http.DefaultClient.Do(req)
	testenv.Must(t, err)
	t.Cleanup(func() { stream.Body.Close() })
}

func TestSwitchRetiresOnlyThePreviousRelease(t *testing.T) {
	entered, finish, oldClosed, newClosed := make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				close(entered)
				<-finish
			}
			if !serveEvents(w, r, oldClosed) {
				_, _ = io.WriteString(w, "previous")
			}
		}
	})
	n := w.node("n1")
	openEvents(t, n, "GET")
	slow := w.client().async("n1", "GET", "/slow", "")
	<-entered
	w.client().do("n1", "GET", "/", "").want(t, 200, "previous") // leaves a connection in the pool

	retire := n.proxy.Switch(startRelease(t, func(w http.ResponseWriter, r *http.Request) {
		if !serveEvents(w, r, newClosed) {
			_, _ = io.WriteString(w, "next")
		}
	}))
	w.client().do("n1", "GET", "/", "").want(t, 200, "next")
	w.client().do("n2", "POST", "/", "").want(t, 200, "next")
	openEvents(t, n, "GET")
	retired := make(chan struct{})
	go func() { retire(t.Context()); close(retired) }()
	<-oldClosed
	select {
	case <-retired:
		t.Error("retire has not waited for the previous release's request")
	default:
	}
	close(finish)
	(<-slow).want(t, 200, "previous")
	<-retired
	w.client().do("n1", "GET", "/", "").want(t, 200, "next")
	select {
	case <-newClosed:
		t.Error("retire has closed a stream of the new release")
	default:
	}
}

// A request that has chosen its release just before a switch must not enter it once the wait for its requests is over.
func TestNoRequestEntersARetiredRelease(t *testing.T) {
	p := newFakeCluster(t, Rules{}, counter).node("n1").proxy
	previous := p.serving.Load()
	p.Switch(startRelease(t, http.NotFound))(t.Context())
	next := p.serving.Swap(previous) // the request's view, for a while
	time.AfterFunc(20*time.Millisecond, func() { p.serving.Store(next) })
	r := p.enterRelease()
	defer r.requests.leave()
	if r != next {
		t.Error("the request has entered the retired release")
	}
}

func TestRetireClosesStreamOfWriteAtItsDeadline(t *testing.T) {
	closed := make(chan struct{})
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { serveEvents(w, r, closed) }
	})
	openEvents(t, w.node("n1"), "POST")
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if w.node("n1").proxy.Switch(startRelease(t, http.NotFound))(short); short.Err() == nil {
		t.Error("retire has not waited for the stream")
	}
	<-closed
}

func TestMigrationHoldsWritesButNotReads(t *testing.T) {
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/login"}}, counter)
	n := w.node("n1")
	var holds atomic.Bool
	holds.Store(true)
	n.proxy.cfg.Supervisor.HoldsWrites = holds.Load
	local, login := w.client().async("n1", "POST", "/", "a"), w.client().async("n1", "GET", "/login", "")
	forwarded := w.client().async("n2", "POST", "/", "b")
	n.awaitHeld(t, 2)
	w.node("n2").awaitHeld(t, 1)
	w.client().do("n1", "GET", "/", "").want(t, 200, "n1 reads 1")
	if n.requests() != 1 {
		t.Errorf("the previous release has received %d requests, want only the read", n.requests())
	}
	n.proxy.Switch(startRelease(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "next") }))
	holds.Store(false)
	for _, response := range []<-chan testResponse{local, login, forwarded} {
		(<-response).want(t, 200, "next")
	}
}

// The migration and the switch both happen after the write has chosen its release, so it never sees the hold.
func TestWriteThatMissesAWholeMigrationGoesToTheNextRelease(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	n := w.node("n1")
	next := startRelease(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "next") })
	n.proxy.cfg.Supervisor.HoldsWrites = sync.OnceValue(func() bool { n.proxy.Switch(next); return false })
	w.client().do("n1", "POST", "/", "").want(t, 200, "next")
	if n.requests() != 0 {
		t.Error("the previous release has received the write")
	}
}

func TestWriteThatOutwaitsAMigrationGets503(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 50 * time.Millisecond}, counter)
	n := w.node("n1")
	n.proxy.cfg.Supervisor.HoldsWrites = func() bool { return true }
	for _, node := range []string{"n1", "n2"} {
		w.client().do(node, "POST", "/", "").want(t, 503, "safe to retry")
	}
	if n.requests() != 0 {
		t.Error("the previous release has received a write")
	}
}
