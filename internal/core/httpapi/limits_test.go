package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/listener/listenertest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// countingBody is a request body of n bytes with an undeclared length. It counts the bytes read.
type countingBody struct {
	n    int64
	read atomic.Int64 // atomic because the transport may keep reading after the response
}

func (r *countingBody) Read(p []byte) (int, error) {
	n := min(int64(len(p)), r.n-r.read.Load())
	if n <= 0 {
		return 0, io.EOF
	}
	r.read.Add(n)
	return int(n), nil
}

// The server neither buffers an oversized body nor reads it to the end.
func TestBodiesAreBounded(t *testing.T) {
	testenv.Extended(t, "is slow")
	const size = 1 << 30
	b := &fakeBackend{wait: func(context.Context, string, walstream.Position) error { return nil }}
	read := make(chan int64, 1)
	// the only handler in this test that reads the body
	reader := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		read <- n
	})
	c, stop := start(t, Config{Backend: b, Page: reader})
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, tt := range []struct{ method, path, token string }{
		{"POST", "/v1/pause", ""}, {"POST", "/v1/pause", testToken}, {"POST", "/v1/databases/app/sync", ""},
		{"GET", "/v1/status", ""}, {"GET", "/", ""}, {"PUT", "/v1/status", ""}, {"POST", "/nowhere", ""},
	} {
		body := &countingBody{n: size}
		r, err := http.NewRequestWithContext(t.Context(), tt.method, "http://"+c.Address+tt.path, body)
		if err != nil {
			t.Fatal(err)
		}
		if tt.token != "" {
			r.Header.Set("Authorization", "Bearer "+tt.token)
		}
		transport := &http.Transport{DisableKeepAlives: true}
		if resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Do(r); err == nil {
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
		}
		transport.CloseIdleConnections()
		if taken := body.read.Load(); taken > size/16 { // allow for socket buffers, which hold a few megabytes
			t.Errorf("%s %s: %d bytes of the body were taken", tt.method, tt.path, taken)
		}
	}
	if n := <-read; n > maxBody {
		t.Errorf("an endpoint could read %d bytes of a body", n)
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.TotalAlloc) - int64(before.TotalAlloc); grown > 32<<20 {
		t.Errorf("%d bytes were allocated", grown)
	}
	if err := c.Resume(t.Context(), time.Second); err != nil {
		t.Errorf("afterwards: %v", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A client that sends its request slowly, or sends nothing, is disconnected after the read timeout and does
// not block other clients meanwhile.
func TestSlowRequestsAreCutOff(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel() // runs in parallel because it spends seconds waiting for the read timeout
	s := New(Config{Backend: &fakeBackend{}, Tokens: clusterTokens(testToken), Logger: slog.New(slog.DiscardHandler)})
	s.readTimeout = 3 * time.Second
	c, stop := startServer(t, s)
	type result struct {
		what string
		err  error
	}
	results := make(chan result, 3)
	slow := func(what, begin, drip string) {
		conn, err := net.Dial("tcp", c.Address)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, _ = io.WriteString(conn, begin)
		dripping, end := context.WithCancel(t.Context())
		go func() { // exits when the connection closes
			for dripping.Err() == nil {
				if _, err := io.WriteString(conn, drip); err != nil {
					return
				}
				select {
				case <-dripping.Done():
				case <-time.After(200 * time.Millisecond):
				}
			}
		}()
		go func() {
			_, err := io.Copy(io.Discard, conn)
			if e := net.Error(nil); !errors.As(err, &e) || !e.Timeout() {
				err = nil // not a timeout, so the server closed or reset the connection
			}
			end()
			_ = conn.Close()
			results <- result{what, err}
		}()
	}
	slow("nothing", "", "")
	slow("a header without end", "GET /v1/status HTTP/1.1\r\nHost: localhost\r\n", "X: y\r\n")
	slow("a body without end", "POST /v1/pause HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer "+testToken+"\r\nContent-Length: 1000000\r\n\r\n", "z")
	if _, err := c.Status(t.Context()); err != nil {
		t.Errorf("beside slow ones: %v", err)
	}
	for range 3 {
		if r := <-results; r.err != nil {
			t.Errorf("%s: the connection is not cut off: %v", r.what, r.err)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Idle connections are limited to MaxConns, and new clients are still served.
func TestConnectionsAreBounded(t *testing.T) {
	c, stop := start(t, Config{Backend: &fakeBackend{}, MaxConns: 3})
	listenertest.CheckLimit(t, c.Address, "/livez", 3)
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Garbage and ambiguous requests of the kind used for request smuggling get an error response or none.
func TestMalformedRequests(t *testing.T) {
	testenv.Extended(t, "is slow")
	b := &fakeBackend{}
	c, stop := start(t, Config{Backend: b})
	auth := "Authorization: Bearer " + testToken + "\r\n"
	for _, request := range []string{
		"\x00\x01\x02\x03\x04\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "POST\r\n\r\n",
		"POST /v1/pause HTTP/9.9\r\nHost: x\r\n" + auth + "\r\n",
		"POST /v1/pause HTTP/1.1\r\nHost: x\r\n" + auth + auth[:20] + "\x00\r\n\r\n",
		"POST /v1/pause HTTP/1.1\r\nHost: x\r\n" + auth + "Content-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
		"POST /v1/pause HTTP/1.1\r\nHost: x\r\n" + auth + "Transfer-Encoding: xchunked\r\n\r\n",
		"POST /v1/pause HTTP/1.1\r\n" + auth + "\r\n", // no Host header
		"POST /v1/pau\x00se HTTP/1.1\r\nHost: x\r\n" + auth + "\r\n",
		"POST /v1/" + strings.Repeat("x", 64<<10) + " HTTP/1.1\r\nHost: x\r\n" + auth + "\r\n",
		"POST /v1/pause HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("A: b\r\n", 8<<10) + auth + "\r\n",
	} {
		conn, err := net.Dial("tcp", c.Address)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(2 * readTimeout))
		_, _ = io.WriteString(conn, request)
		_ = conn.(*net.TCPConn).CloseWrite()
		resp, _ := io.ReadAll(conn) // the connection may be reset
		_ = conn.Close()
		if bytes.HasPrefix(resp, []byte("HTTP/1.1 2")) || len(resp) > 4<<10 {
			t.Errorf("%.80q: %.300q", request, resp)
		}
	}
	if n := b.changes.Load(); n != 0 {
		t.Errorf("%d changes", n)
	}
	if _, err := c.Status(t.Context()); err != nil {
		t.Error(err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A database name in a URL path reaches the backend as sent, apart from URL decoding. A crafted name can
// neither select another endpoint nor inject a response header.
func TestNamesInPaths(t *testing.T) {
	var asked string
	b := &fakeBackend{change: func(_ context.Context, what string) error {
		asked = what
		return fmt.Errorf("%s: %w", what, api.ErrUnknownDatabase)
	}}
	for path, want := range map[string]string{
		"/v1/databases/..%2f..%2fetc%2fpasswd/unregister":            "unregister ../../etc/passwd",
		"/v1/databases/%2e%2e/unregister":                            "unregister ..",
		"/v1/databases/a%00b/unregister":                             "unregister a\x00b",
		"/v1/databases/a%0d%0aX-Evil:%20yes/unregister":              "unregister a\r\nX-Evil: yes",
		"/v1/databases/%ff%fe/unregister":                            "unregister \xff\xfe",
		"/v1/databases/" + strings.Repeat("x", 4000) + "/unregister": "unregister " + strings.Repeat("x", 4000),
		"/v1/databases//unregister":                                  "",
		"/v1/databases/../leave":                                     "",
		"/v1/databases/x/../../leave":                                "",
		"//v1//leave":                                                "",
	} {
		asked = ""
		w := serveRequest(t, b, "POST", path, "Authorization: Bearer "+testToken)
		if asked != want || w.Code == 200 || len(w.Header()["X-Evil"]) > 0 || w.Body.Len() > 16<<10 {
			t.Errorf("%.80s: asked for %.80q, want %.80q: %d %.200s", path, asked, want, w.Code, w.Body)
		}
	}
}

// If the open file limit is low, MaxConns defaults to an eighth of it.
func TestConnectionsLeaveFiles(t *testing.T) {
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before) }()
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 800, Max: before.Max}); err != nil {
		t.Fatal(err)
	}
	if got := New(Config{Backend: &fakeBackend{}}).cfg.MaxConns; got != 100 {
		t.Errorf("of 800 files %d are for connections, want 100", got)
	}
}

func TestSQLIsRejectedBeforeItsBodyArrives(t *testing.T) {
	c, stop := start(t, Config{Backend: &fakeBackend{}, SQL: &sqlNode{}})
	defer stop()
	for token, want := range map[string]int{"": 401, testToken: 413} {
		for _, path := range []string{"", "v3/pipeline"} {
			conn, err := net.Dial("tcp", c.Address)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(sqlTimeout / 2))
			fmt.Fprintf(conn, "POST /db/app/%s HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n",
				path, token, maxSQLBody+1)
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || resp.StatusCode != want || resp.ContentLength <= 0 {
				t.Fatalf("%q: %+v, %v; want %d", path, resp, err, want)
			}
		}
	}
}
