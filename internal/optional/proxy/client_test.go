package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// sendRaw sends a raw request, half-closes the connection, and returns the response, or nil if there is
// none.
func sendRaw(t *testing.T, n *fakeNode, request string) *http.Response {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(n.front.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil
	}
	return resp
}

// A client that half-closes its connection still gets the application's response, whether the request is
// handled locally or forwarded.
func TestHalfClosedClient(t *testing.T) {
	onlyHTTP1(t, "half-closed connections")
	w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadAll(r.Body)
			// Respond slowly. If the proxy mistakes the client's half-close for a disconnect, it then has time
			// to cancel this request, and the test fails.
			select {
			case <-r.Context().Done():
			case <-time.After(50 * time.Millisecond):
			}
			rw.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(rw, n.name)
		}
	})
	for _, name := range []string{"n1", "n2"} {
		resp := sendRaw(t, w.node(name), "POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx")
		if resp == nil || resp.StatusCode != http.StatusCreated {
			t.Fatalf("%s: %+v", name, resp)
		}
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "n1" {
			t.Errorf("%s: %q, %v", name, body, err)
		}
	}
}

// If the application aborts a request, the client gets 502 and never an empty 200, whether the request is
// handled locally or forwarded.
func TestNobodyAnswersForTheApplication(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 50 * time.Millisecond}, func(*fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	})
	for _, name := range []string{"n1", "n2"} {
		w.client().do(name, "POST", "/", "x").want(t, http.StatusBadGateway, "It may have processed")
	}
	// A GET that makes the application abort is retried only a limited number of times (maxDeliveries).
	before := w.node("n1").requests()
	w.node("n1").proxy.cfg.Rules.Hold = 10 * time.Second
	w.client().do("n1", "GET", "/", "").want(t, http.StatusBadGateway, "It may have processed")
	// Allow two requests per attempt, because upstream.RoundTrip resends a GET once if a reused connection
	// breaks.
	if got := w.node("n1").requests() - before; got > 2*maxDeliveries {
		t.Errorf("a request that breaks the application was sent %d times", got)
	}
}

// If an HTTP/1.0 request has no Host header, the application sees the address that the client dialed as the
// host. Request trailers also reach the application.
func TestHostAndTrailers(t *testing.T) {
	onlyHTTP1(t, "half-closed connections")
	got := make(chan *http.Request, 1)
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadAll(r.Body)
			got <- r
		}
	})
	for _, name := range []string{"n1", "n2"} {
		sendRaw(t, w.node(name), "POST / HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
		if host, want := (<-got).Host, strings.TrimPrefix(w.node(name).front.URL, "http://"); host != want {
			t.Errorf("%s: the host is %q, want %q", name, host, want)
		}
		sendRaw(t, w.node(name), "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nTrailer: Sum\r\n\r\n1\r\nx\r\n0\r\nSum: 42\r\n\r\n")
		if sum := (<-got).Trailer.Get("Sum"); sum != "42" {
			t.Errorf("%s: the trailer is %q", name, sum)
		}
	}
}
