package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/budget"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestUploadTooLargeToBufferSurvivesASwitchover(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	w.node("n2").proxy.replays = budget.New(0) // so that sending the body too early loses it, even with small socket buffers
	// The fake cluster's pipes have no buffers at all, so connect the nodes over TCP.
	addresses := map[string]string{}
	for _, n := range w.nodes {
		server := httptest.NewServer(n.peers)
		defer server.Close()
		addresses[n.name+":80"] = server.Listener.Addr().String()
	}
	w.node("n2").proxy.peerTransport.duplex.DialContext = func(ctx context.Context, network, node string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addresses[node])
	}
	defer w.node("n1").proxy.Drain(t.Context())()
	body := strings.Repeat("x", maxReplay+1)
	response := w.client().async("n2", "POST", "/", body)
	w.node("n1").awaitHeld(t, 1)
	w.elect("n3")
	if got := <-response; !strings.HasSuffix(got.text, body) {
		t.Errorf("got status %d and %d bytes, want an echo of %d", got.code, len(got.text), len(body))
	}
}

// pausedConn is a connection whose writes take effect immediately, but return only after resumed is closed.
type pausedConn struct {
	net.Conn
	resumed <-chan struct{}
}

func (c pausedConn) Write(p []byte) (int, error) {
	defer func() { <-c.resumed }()
	return c.Conn.Write(p)
}

// The application's response starts before the primary's proxy has read any of the body.
func TestUnbufferedUploadContinuesAfterEarlyResponse(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(rw)
			_ = control.EnableFullDuplex()
			_ = control.SetReadDeadline(time.Now().Add(10 * time.Second))
			_ = control.Flush()
			n, _ := io.Copy(io.Discard, r.Body)
			fmt.Fprint(rw, n)
		}
	})
	w.node("n2").proxy.replays = budget.New(0)
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	transport := w.node("n1").proxy.appTransport.duplexOnce
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return pausedConn{conn, resumed}, err
	}

	conn, in := startPost(t, w.node("n2"), fmt.Sprint("Content-Length: ", maxReplay))
	go fmt.Fprint(conn, strings.Repeat("x", maxReplay))
	resp, err := http.ReadResponse(in, nil)
	testenv.Must(t, err)
	defer resp.Body.Close()
	resume()
	if got, err := io.ReadAll(resp.Body); string(got) != fmt.Sprint(maxReplay) {
		t.Errorf("the application read %q bytes (%v), want %d", got, err, maxReplay)
	}
}
