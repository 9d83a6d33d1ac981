package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startPost sends the header of a POST to a node's proxy, and returns the connection for the body and the
// responses.
func startPost(t *testing.T, n *fakeNode, header string) (net.Conn, *bufio.Reader) {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(n.front.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", header)
	return conn, bufio.NewReader(conn)
}

func wantStatus(t *testing.T, in *bufio.Reader, code int) *http.Response {
	t.Helper()
	resp, err := http.ReadResponse(in, nil)
	if err != nil || resp.StatusCode != code {
		t.Fatalf("got %+v, %v, want status %d", resp, err, code)
	}
	return resp
}

// A client that sends "Expect: 100-continue" gets exactly one "100 Continue". Node.js clients send the body
// again for each one.
func TestOneContinue(t *testing.T) {
	w := newFakeCluster(t, Rules{}, counter)
	for _, name := range []string{"n1", "n2"} {
		for _, size := range []int{1, 2 * maxDirectBody} {
			conn, in := startPost(t, w.node(name), fmt.Sprintf("Expect: 100-continue\r\nContent-Length: %d", size))
			wantStatus(t, in, http.StatusContinue)
			fmt.Fprint(conn, strings.Repeat("x", size))
			if resp := wantStatus(t, in, http.StatusOK); resp.Close {
				t.Errorf("%s: the connection is closed after a complete upload of %d bytes", name, size)
			}
		}
	}
}

// A response reaches the client while the client is still sending the request body.
func TestResponseDuringUpload(t *testing.T) {
	testenv.Extended(t, "pauses each body for a second")
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(rw)
			_ = control.EnableFullDuplex()
			_ = control.Flush()
			_, _ = io.Copy(rw, r.Body)
		}
	})
	for _, name := range []string{"n1", "n2"} {
		conn, in := startPost(t, w.node(name), "Transfer-Encoding: chunked")
		fmt.Fprint(conn, "3\r\nabc\r\n")
		resp := wantStatus(t, in, http.StatusOK)
		fmt.Fprint(conn, "3\r\ndef\r\n0\r\n\r\n")
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "abcdef" {
			t.Errorf("%s: got %q, %v", name, body, err)
		}
	}
}

// If the application rejects an upload and closes the connection, the client gets that response and not a 502.
func TestRejectedUpload(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(rw).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			fmt.Fprint(conn, "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 3\r\n\r\nbig")
			conn.Close()
		}
	})
	upload := make([]byte, 8*maxReplay)
	for i := range 40 {
		conn, in := startPost(t, w.nodes[i%2], fmt.Sprintf("Content-Length: %d", len(upload)))
		go conn.Write(upload)
		if body, err := io.ReadAll(wantStatus(t, in, http.StatusRequestEntityTooLarge).Body); string(body) != "big" {
			t.Fatalf("got %q, %v", body, err)
		}
		conn.Close()
	}
}

func TestContentTypeIsNotGuessed(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header()["Content-Type"] = nil
			fmt.Fprint(rw, "<html>")
		}
	})
	for _, method := range []string{"GET", "POST"} {
		if got := w.client().do("n2", method, "/", "").header["Content-Type"]; got != nil {
			t.Errorf("%s: the proxy has added Content-Type %q", method, got)
		}
	}
}

// An upload is not sent again when a reused connection breaks, even if it has an idempotency key. The
// application may ignore the key.
func TestUploadWithIdempotencyKeyIsSentOnce(t *testing.T) {
	for _, key := range []string{"Idempotency-Key", "X-Idempotency-Key"} {
		w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if r.Header.Get(key) != "k" {
					t.Errorf("the application did not receive %s: %v", key, r.Header)
				}
				if n.requests() == 2 {
					panic(http.ErrAbortHandler)
				}
			}
		})
		for _, code := range []int{http.StatusOK, http.StatusBadGateway} {
			conn, in := startPost(t, w.node("n1"), fmt.Sprint(key, ": k\r\nContent-Length: ", maxDirectBody+1))
			fmt.Fprint(conn, strings.Repeat("x", maxDirectBody+1))
			wantStatus(t, in, code)
		}
		if got := w.node("n1").requests(); got != 2 {
			t.Errorf("%s: the application received %d requests, want 2", key, got)
		}
	}
}
