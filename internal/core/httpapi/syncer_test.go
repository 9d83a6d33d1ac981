package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// testReadTimeout is long enough to read a request on a busy machine.
const testReadTimeout = 2 * time.Second

// startCountingServer starts a server that counts its connections.
func startCountingServer(t *testing.T, h http.Handler) (c *api.Client, srv *httptest.Server, conns *atomic.Int64) {
	t.Helper()
	srv, conns = httptest.NewUnstartedServer(h), new(atomic.Int64)
	srv.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			conns.Add(1)
		}
	}
	// The read timeout must not end a connection that an HTTP Upgrade has switched to the sync protocol.
	srv.Config.ReadTimeout = testReadTimeout
	srv.Start()
	t.Cleanup(srv.Close)
	return &api.Client{Address: srv.Listener.Addr().String()}, srv, conns
}

// A Syncer uses one connection for all syncs, even after a failed sync, and batches concurrent callers.
func TestSyncer(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	var fail error // error that the backend returns for a sync; set only while no sync is running
	hold := make(chan struct{})
	b := &fakeBackend{change: func(_ context.Context, what string) error {
		if what != "sync app" {
			t.Errorf("asked to %s", what)
		}
		<-hold
		return fail
	}}
	c, _, conns := startCountingServer(t, New(Config{Backend: b}).Handler())
	s := c.Syncer("app", 10*time.Second)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			if got, err := s.Sync(t.Context()); err != nil || got.Bookmark != "lsb1-x" || len(got.Nodes) != 2 {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
	time.AfterFunc(testReadTimeout+100*time.Millisecond, func() { close(hold) })
	all.Wait()
	if n := b.changes.Load(); n > 10 {
		t.Errorf("%d syncs for 20 callers at once", n)
	}
	for err, code := range map[error]int{
		fmt.Errorf("time: %w", context.DeadlineExceeded): 504, fmt.Errorf("%w: that is n2", api.ErrNotPrimary): 421,
	} {
		fail = err
		var e *api.Error
		if _, got := s.Sync(t.Context()); !errors.As(got, &e) || e.Code != code || e.Message != err.Error() {
			t.Errorf("%v, want %d %v", got, code, err)
		}
	}
	fail = nil
	if _, err := s.Sync(t.Context()); err != nil || conns.Load() != 1 {
		t.Errorf("%v, over %d connections", err, conns.Load())
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// A Syncer reconnects if its connection was closed. Sync fails if the node is down or rejects the request.
func TestSyncerConnectsAnew(t *testing.T) {
	c, srv, conns := startCountingServer(t, New(Config{Backend: &fakeBackend{}}).Handler())
	var upgraded io.Closer // the client's end of the latest connection
	c.HTTP = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err == nil {
			upgraded = resp.Body
		}
		return resp, err
	})}
	s := c.Syncer("app", 10*time.Second)
	for want := range int64(3) {
		if _, err := s.Sync(t.Context()); err != nil || conns.Load() != want+1 {
			t.Fatalf("%v, connections: %d, want %d", err, conns.Load(), want+1)
		}
		_ = upgraded.Close()
	}
	srv.Close()
	if got, err := s.Sync(t.Context()); err == nil {
		t.Errorf("%v of a node that is gone", got)
	}
	access := new(Access)
	access.Set(Tokens{Read: []string{"0123456789abcdef"}})
	c, _, _ = startCountingServer(t, New(Config{Backend: &fakeBackend{}, Access: access}).Handler())
	var e *api.Error
	if _, err := c.Syncer("app", time.Second).Sync(t.Context()); !errors.As(err, &e) || e.Code != 401 {
		t.Errorf("without a token: %v", err)
	}
}

// Sync fails if the node lost the primary role and regained it during the call. Commits made before the call
// may have been lost in between.
func TestSyncerAfterLapse(t *testing.T) {
	b := &fakeBackend{change: func(context.Context, string) error {
		// Make the request take 2 ms. The fake node will report that it became writable only 1 ms ago, in the
		// middle of the request, as it would after a failover.
		time.Sleep(2 * time.Millisecond)
		return nil
	}}
	c, _, _ := startCountingServer(t, New(Config{Backend: b}).Handler())
	s := c.Syncer("app", 10*time.Second)
	b.open.Store(1)
	var e *api.Error
	if got, err := s.Sync(t.Context()); !errors.As(err, &e) || e.Code != http.StatusGatewayTimeout {
		t.Errorf("the node could be written to again after the call: %+v, %v", got, err)
	}
	b.open.Store(time.Hour.Milliseconds())
	if _, err := s.Sync(t.Context()); err != nil {
		t.Error(err)
	}
}

// A Syncer works with nodes of an older version, which ignore the HTTP Upgrade header and send an ordinary
// response.
func TestSyncerWithEarlierVersion(t *testing.T) {
	h := New(Config{Backend: &fakeBackend{}}).Handler()
	c, _, _ := startCountingServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Upgrade")
		h.ServeHTTP(w, r)
	}))
	s := c.Syncer("app", 10*time.Second)
	for range 3 {
		if got, err := s.Sync(t.Context()); err != nil || got.Bookmark != "lsb1-x" {
			t.Errorf("%+v, %v", got, err)
		}
	}
}

// Sync times out if the node accepts the HTTP Upgrade to the sync protocol and then hangs.
func TestSyncerOfHungNode(t *testing.T) {
	testenv.Extended(t, "is slow")
	c, _, _ := startCountingServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: lsnode-sync\r\n\r\n")
		<-t.Context().Done()
	}))
	ended := make(chan error, 1)
	go func() {
		_, err := c.Syncer("app", 10*time.Millisecond).Sync(t.Context())
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("it was synced by a node that hangs")
		}
	case <-time.After(time.Minute):
		t.Error("it waits for a node that hangs")
	}
}

// After an HTTP Upgrade to the sync protocol, the server answers each line with one line: a status code and a
// JSON body. A stopping server closes the connection.
func TestSyncLines(t *testing.T) {
	c, stop := start(t, Config{Backend: &fakeBackend{}})
	conn, err := net.Dial("tcp", c.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /v1/databases/app/sync?timeout=5s HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: lsnode-sync\r\n\r\n\nsync\n")
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != 101 || resp.Header.Get("Upgrade") != "lsnode-sync" {
		t.Fatalf("%+v, %v", resp, err)
	}
	const want = `200 {"bookmark":"lsb1-x","txid":"0000000000000007","nodes":["n1","n2"]}` + "\n"
	for range 2 {
		if got, err := in.ReadString('\n'); got != want || err != nil {
			t.Errorf("%q, %v", got, err)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	if got, err := in.ReadString('\n'); err == nil {
		t.Errorf("%q of a node that has stopped", got)
	}
}

// If a client of the sync protocol sends an overlong line, the server closes the connection instead of
// buffering the line.
func TestSyncLineIsBounded(t *testing.T) {
	c, stop := start(t, Config{Backend: &fakeBackend{}})
	defer stop()
	conn, err := net.Dial("tcp", c.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /v1/databases/app/sync HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: lsnode-sync\r\n\r\n%s", strings.Repeat("x", 64<<10))
	if err := conn.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(conn)
	for {
		_, err := in.ReadString('\n')
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("it goes on reading")
		}
		if err != nil {
			return
		}
	}
}

// Sync rules out a failover by checking that the database was writable throughout the call. It compares the
// call's duration with the writable time that the node reports. A delayed response lengthens only the call, so
// the check can fail without a failover. Sync must then retry and succeed.
func TestSyncerAnsweredLate(t *testing.T) {
	b, late := new(fakeBackend), true
	opened := time.Now()
	b.change = func(context.Context, string) error {
		b.open.Store(max(time.Since(opened).Milliseconds(), 1))
		if late {
			time.Sleep(50 * time.Millisecond)
		}
		late = false
		return nil
	}
	c, _, _ := startCountingServer(t, New(Config{Backend: b}).Handler())
	s := c.Syncer("app", 10*time.Second)
	defer s.Close()
	time.Sleep(10 * time.Millisecond)
	if _, err := s.Sync(t.Context()); err != nil || late {
		t.Errorf("a commit after the database was opened: %v", err)
	}
}
