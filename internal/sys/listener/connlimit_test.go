package listener

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// namedConn is a connection that records its name when it is closed.
type namedConn struct {
	net.Conn
	name   string
	closed *string
}

func (n *namedConn) Close() error {
	*n.closed += n.name
	return nil
}

// The connection that has been idle the longest is evicted.
func TestWhoMakesRoom(t *testing.T) {
	const n, a, i, h, c = http.StateNew, http.StateActive, http.StateIdle, http.StateHijacked, http.StateClosed
	type step struct {
		name   string
		states []http.ConnState
		closed string // connection that this step evicts
	}
	for _, tt := range []struct {
		what  string
		steps []step
	}{
		{"silent ones", []step{{"a", []http.ConnState{n}, ""}, {"b", []http.ConnState{n}, ""}, {"c", []http.ConnState{n}, "a"}, {"d", []http.ConnState{n}, "b"}}},
		{"one is used again", []step{
			{"a", []http.ConnState{n, a, i}, ""}, {"b", []http.ConnState{n, a, i}, ""}, {"a", []http.ConnState{a, i}, ""}, {"c", []http.ConnState{n}, "b"},
		}},
		{"busy ones stay", []step{{"a", []http.ConnState{n, a}, ""}, {"b", []http.ConnState{n}, ""}, {"c", []http.ConnState{n}, "b"}}},
		{"all are busy", []step{{"a", []http.ConnState{n, a}, ""}, {"b", []http.ConnState{n, a}, ""}, {"c", []http.ConnState{n}, "c"}, {"c", []http.ConnState{a, c}, ""}}},
		{"some leave", []step{{"a", []http.ConnState{n, c}, ""}, {"b", []http.ConnState{n, a, h}, ""}, {"c", []http.ConnState{n}, ""}, {"d", []http.ConnState{n}, ""}}},
		{"what made room does not count", []step{
			{"a", []http.ConnState{n}, ""}, {"b", []http.ConnState{n}, ""}, {"c", []http.ConnState{n}, "a"}, {"a", []http.ConnState{a, i, c}, ""}, {"b", []http.ConnState{c}, ""}, {"d", []http.ConnState{n}, ""},
		}},
	} {
		srv, closed, conns := new(http.Server), "", map[string]net.Conn{}
		LimitConns(srv, 2)
		for _, s := range tt.steps {
			if conns[s.name] == nil {
				conns[s.name] = &namedConn{name: s.name, closed: &closed}
			}
			closed = ""
			for _, state := range s.states {
				srv.ConnState(conns[s.name], state)
			}
			if closed != s.closed {
				t.Errorf("%s: %s closed %q, want %q", tt.what, s.name, closed, s.closed)
			}
		}
	}
}

// connTracker records the latest state of each open connection of a server.
type connTracker struct {
	mu     sync.Mutex
	states map[net.Conn]http.ConnState // guarded by mu
}

// watch tracks the connection states of srv. Call it after LimitConns.
func watch(srv *http.Server) *connTracker {
	w, bound := &connTracker{states: map[net.Conn]http.ConnState{}}, srv.ConnState
	srv.ConnState = func(conn net.Conn, state http.ConnState) {
		bound(conn, state)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.states[conn] = state
		if state == http.StateClosed {
			delete(w.states, conn)
		}
	}
	return w
}

// wait polls until the done callback returns true for the numbers of open and active connections. It fails the
// test on timeout.
func (w *connTracker) wait(t *testing.T, done func(open, busy int) bool) {
	t.Helper()
	var open, busy int
	testenv.Eventually(t, "the expected connections", func() bool {
		w.mu.Lock()
		open, busy = len(w.states), 0
		for _, state := range w.states {
			if state == http.StateActive {
				busy++
			}
		}
		w.mu.Unlock()
		return done(open, busy)
	}, func() any { return fmt.Sprintf("%d are open, %d busy", open, busy) })
}

// A real server responds to new clients however many idle connections others leave open, and does not evict
// a long-running request.
func TestBound(t *testing.T) {
	for name, begin := range map[string]func(*httptest.Server){
		"plain":  (*httptest.Server).Start,
		"TLS":    (*httptest.Server).StartTLS,
		"HTTP/2": func(s *httptest.Server) { s.EnableHTTP2 = true; s.StartTLS() },
	} {
		t.Run(name, func(t *testing.T) {
			came, end := make(chan struct{}), make(chan struct{})
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/long" {
					close(came)
					<-end
				}
			}))
			LimitConns(s.Config, 3)
			seen := watch(s.Config)
			begin(s)
			defer s.Close()
			visit := func(path string) error { // uses a new connection and leaves it open
				transport := s.Client().Transport.(*http.Transport).Clone()
				t.Cleanup(transport.CloseIdleConnections)
				resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Get(s.URL + path)
				if err != nil {
					return err
				}
				_, err = io.Copy(io.Discard, resp.Body)
				return errors.Join(err, resp.Body.Close())
			}
			waited := make(chan error, 1)
			go func() { waited <- visit("/long") }()
			<-came
			for i := range 12 {
				if err := visit("/"); err != nil {
					t.Fatalf("visitor %d: %v", i, err)
				}
				// Wait until only /long is active: a response can arrive before the server marks its connection
				// idle.
				seen.wait(t, func(open, busy int) bool { return busy == 1 })
			}
			seen.wait(t, func(open, busy int) bool { return open <= 3 })
			close(end)
			if err := <-waited; err != nil {
				t.Errorf("who waited: %v", err)
			}
		})
	}
}

// Reservations displace idle connections and keep new ones out, but never close an active one.
func TestReservationsShareTheLimit(t *testing.T) {
	limit, closed := NewLimit(2), ""
	connect := func(name string) net.Conn {
		conn := &namedConn{name: name, closed: &closed}
		limit.Track(conn, http.StateNew)
		return conn
	}
	limit.Track(connect("a"), http.StateActive)
	connect("b")
	for i, want := range []bool{true, true, false} {
		if got := limit.Reserve(2); got != want {
			t.Errorf("reservation %d: %t, want %t", i+1, got, want)
		}
	}
	limit.Release()
	connect("c")
	limit.Release()
	if connect("d"); closed != "bc" {
		t.Errorf("closed %q, want b and c", closed)
	}
}
