package httpclient_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
	"github.com/lsnode/lsnode/internal/sys/httpclient"
)

// gateway connects clients to a server in memory, and can forget the open connections.
type gateway struct {
	accepted  chan net.Conn
	closed    sync.Once
	dialed    atomic.Int32
	forgotten atomic.Int32 // connections up to this number lose what the client sends
}

func (g *gateway) Addr() net.Addr { return &net.TCPAddr{} }
func (g *gateway) Close() error   { g.closed.Do(func() { close(g.accepted) }); return nil }
func (g *gateway) forget()        { g.forgotten.Store(g.dialed.Load()) }

func (g *gateway) Accept() (net.Conn, error) {
	if c, ok := <-g.accepted; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

type gatewayConn struct {
	net.Conn
	g      *gateway
	number int32
}

func (c gatewayConn) Write(p []byte) (int, error) {
	if c.number <= c.g.forgotten.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (g *gateway) client() httpclient.Doer {
	t := httpclient.NewTransport()
	t.Proxy, t.TLSClientConfig = nil, &tls.Config{InsecureSkipVerify: true}
	t.DialContext = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		g.accepted <- far
		return gatewayConn{near, g, g.dialed.Add(1)}, nil
	}
	return &http.Client{Transport: t}
}

// behindGateway runs test in virtual time, with a server that responds after a second.
func behindGateway(t *testing.T, http2 bool, test func(*testing.T, *gateway)) {
	synctest.Test(t, func(t *testing.T) {
		g := &gateway{accepted: make(chan net.Conn)}
		s := &httptest.Server{Listener: g, EnableHTTP2: http2, Config: &http.Server{
			Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if time.Sleep(time.Second); r.ProtoAtLeast(2, 0) != http2 {
					t.Errorf("the client uses %s", r.Proto)
				}
			})}}
		s.StartTLS()
		test(t, g)
		time.Sleep(time.Hour) // idle connections close
		s.Close()
	})
}

func get(c httpclient.Doer, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://store.test/", nil)
	resp, err := c.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.ReadAll(resp.Body)
	return err
}

func TestFirstRetryAvoidsDeadConnections(t *testing.T) {
	for name, c := range map[string]struct {
		http2    bool
		deadline time.Duration
	}{
		"HTTP/2, stalled": {true, time.Hour}, "HTTP/2, past its deadline": {true, 12 * time.Second},
		"HTTP/1.1, stalled": {false, time.Hour}, "HTTP/1.1, past its deadline": {false, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			behindGateway(t, c.http2, func(t *testing.T, g *gateway) {
				client := &httpstore.Client{Next: &httpclient.Pool{New: g.client}, Timeout: httpstore.Timeout,
					Kind: func(*http.Request) store.Kind { return store.KindGet }}
				var warm sync.WaitGroup
				for range 4 {
					warm.Go(func() { _ = get(client, c.deadline) })
					synctest.Wait()
				}
				warm.Wait()
				g.forget()
				if get(client, c.deadline) == nil {
					t.Fatal("a forgotten connection works")
				}
				if err := get(client, c.deadline); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestPingsCloseDeadConnection(t *testing.T) {
	behindGateway(t, true, func(t *testing.T, g *gateway) {
		client := g.client()
		if err := get(client, time.Minute); err != nil {
			t.Fatal(err)
		}
		g.forget()
		_ = get(client, 2*time.Minute)
		if err := get(client, time.Minute); err != nil {
			t.Error(err)
		}
	})
}

func TestShortDeadlinesKeepConnection(t *testing.T) {
	behindGateway(t, true, func(t *testing.T, g *gateway) {
		pool := &httpclient.Pool{New: g.client}
		for range 5 {
			_ = get(pool, time.Second/2)
		}
		if n := g.dialed.Load(); n != 1 {
			t.Errorf("%d connections", n)
		}
	})
}
