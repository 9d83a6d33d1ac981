package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// serveSequentially replaces a node's application with a server that handles one connection at a time. It responds to
// perConn requests on each, and closes the connection when another arrives. A response names the connection.
func serveSequentially(t *testing.T, n *fakeNode, perConn int) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { ln.Close() })
	n.proxy.Switch(ln.Addr().String())
	go func() {
		for number := 1; ; number++ {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			for in, served := bufio.NewReader(conn), 0; ; served++ {
				r, err := http.ReadRequest(in)
				if err != nil || served == perConn {
					break
				}
				_, _ = io.Copy(io.Discard, r.Body)
				body := fmt.Sprintf("connection %d, close %t", number, r.Close)
				fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
			}
			conn.Close()
		}
	}()
}

func TestUnannouncedCloseFailsNoRequest(t *testing.T) {
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/confirm"}, Passthrough: []string{"/static"}}, counter)
	serveSequentially(t, w.node("n1"), 1)
	for _, line := range []string{"GET /", "POST /", "GET /confirm", "POST /static"} {
		method, path, _ := strings.Cut(line, " ")
		for _, size := range []int{0, 2 * maxDirectBody} {
			w.client().do("n1", "GET", "/", "").want(t, 200, "")
			for range 2 {
				w.client().do("n1", method, path, strings.Repeat("x", size)).want(t, 200, "close false")
			}
		}
	}
}

func TestOnlyReadsShareConnections(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	serveSequentially(t, w.node("n1"), 100)
	for _, step := range []string{"GET 1", "GET 1", "POST 2", "POST 3", "GET 4", "GET 4"} {
		method, number, _ := strings.Cut(step, " ")
		w.client().do("n1", method, "/", "").want(t, 200, "connection "+number)
	}
}

// A client that reads the response only after it has sent the whole upload is not reset.
func TestConnectionLingersAfterEarlyResponse(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusUnauthorized) }
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.node("n1").proxy.Run(ctx, ln) }()
	defer func() { stop(); testenv.Must(t, <-ended) }()

	conn, err := net.Dial("tcp", ln.Addr().String())
	testenv.Must(t, err)
	defer conn.Close()
	upload := make([]byte, 32<<20)
	fmt.Fprintf(conn, "PUT / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n", len(upload))
	_, err = conn.Write(upload)
	testenv.Must(t, err)
	wantStatus(t, bufio.NewReader(conn), http.StatusUnauthorized)
}

// halfClosable adds a CloseWrite that does nothing to a pipe.
type halfClosable struct{ net.Conn }

func (halfClosable) CloseWrite() error { return nil }

func TestLingerIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, abortAfter := range []time.Duration{time.Hour, time.Second} {
			server, abort := context.WithTimeout(t.Context(), abortAfter)
			silent, _ := net.Pipe()
			conn, began := &lingerConn{Conn: halfClosable{silent}, server: server}, time.Now()
			conn.uploading.Store(true)
			testenv.Must(t, conn.Close())
			abort()
			if got, want := time.Since(began), min(abortAfter, uploadLinger); got != want {
				t.Errorf("the connection lingered for %s, want %s", got, want)
			}
		}
	})
}

func TestOnlySubscriptionsDisableBuffering(t *testing.T) {
	for _, tt := range []struct{ contentType, own, want string }{
		{"text/event-stream; charset=utf-8", "", "no"},
		{"application/x-ndjson", "", "no"},
		{"text/event-stream", "yes", "yes"},
		{"text/csv", "", ""},
	} {
		w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/primary"}, Passthrough: []string{"/static"}}, func(*fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, _ *http.Request) {
				rw.Header().Set("Content-Type", tt.contentType)
				rw.Header()["X-Accel-Buffering"] = strings.Fields(tt.own)
				_ = http.NewResponseController(rw).Flush()
			}
		})
		for _, path := range []string{"/", "/primary", "/static"} {
			if got := strings.Join(w.client().do("n2", "GET", path, "").header["X-Accel-Buffering"], ","); got != tt.want {
				t.Errorf("%s on %s: X-Accel-Buffering is %q, want %q", tt.contentType, path, got, tt.want)
			}
		}
	}
}

func TestTruncatedResponseKeepsItsHeader(t *testing.T) {
	w := newFakeCluster(t, Rules{NoSync: true}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header().Set("Content-Length", "10")
			fmt.Fprint(rw, "half")
		}
	})
	_, in := startPost(t, w.node("n1"), "Content-Length: 0")
	if body, err := io.ReadAll(wantStatus(t, in, http.StatusOK).Body); string(body) != "half" || err == nil {
		t.Errorf("got %q, %v; want a truncated body", body, err)
	}
}

// unwritable is a connection that the server has reset.
type unwritable struct{ net.Conn }

func (unwritable) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestRejectionIsReadAfterFailedWrite(t *testing.T) {
	for response, want := range map[string]string{"HTTP/1.1 401 Unauthorized\r\n\r\nrejected": "rejected", "": "error"} {
		u := newUpstream(time.Hour, func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() { fmt.Fprint(far, response); far.Close() }()
			return unwritable{near}, nil
		})
		if got := fetch(t, u, "POST"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
