package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// patience limits the wait for something that must happen. It is shorter than halfCloseGrace.
const patience = 20 * time.Second

const upgradeHeader = "Connection: Upgrade\r\nUpgrade: websocket\r\n"

// rawClient is one connection to a proxy.
type rawClient struct {
	net.Conn
	in *bufio.Reader
}

// request connects to the proxy at url and sends a request line and extra header lines.
func request(t *testing.T, url, line, header string) rawClient {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	fmt.Fprintf(conn, "%s\r\nHost: x\r\n%s\r\n", line, header)
	return rawClient{conn, bufio.NewReader(conn)}
}

// wantClosed reads until the proxy closes the connection.
func (c rawClient) wantClosed(t *testing.T) {
	t.Helper()
	if _, err := io.Copy(io.Discard, c.in); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}

// wantEcho checks that a WebSocket of the streams application is open.
func (c rawClient) wantEcho(t *testing.T) {
	t.Helper()
	fmt.Fprintln(c, "hi")
	if got, err := c.in.ReadString('\n'); got != "hi\n" {
		t.Errorf("the WebSocket returned %q, %v", got, err)
	}
}

// streams is an application that echoes on upgraded connections and otherwise serves a silent event stream.
func streams(*fakeNode) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		if r.Header["Upgrade"] == nil {
			rw.Header().Set("Content-Type", "text/event-stream")
			_ = http.NewResponseController(rw).Flush()
			<-r.Context().Done()
			return
		}
		conn, both, err := http.NewResponseController(rw).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\n"+upgradeHeader+"\r\n")
		_, _ = io.Copy(conn, both.Reader)
	}
}

func TestAlwaysPrimaryGetIsSynced(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true, AlwaysPrimary: []string{"/confirm"}}, func(n *fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { n.set(n.at() + 1) }
	})
	w.client().do("n2", "GET", "/confirm", "").want(t, 200, "")
	w.loseMajority()
	for _, node := range []string{"n1", "n2"} {
		w.client().do(node, "GET", "/confirm", "").want(t, 502, "its commits may be lost")
	}
	// A read that goes to the primary only because of its bookmark does not wait for other requests' commits.
	r, _ := http.NewRequest("GET", w.node("n2").front.URL, nil)
	r.Header.Set(HeaderBookmark, unknownText)
	w.client().send(r).want(t, 200, "")
}

// A GET that may write is not resent, whether it uses a new connection, a reused one, or asks for an upgrade.
func TestAlwaysPrimaryGetIsSentOnce(t *testing.T) {
	for _, node := range []string{"n1", "n2"} {
		for _, header := range []string{"", upgradeHeader} {
			w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}}, func(*fakeNode) http.HandlerFunc {
				return func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/dies" {
						panic(http.ErrAbortHandler)
					}
				}
			})
			url := w.node(node).front.URL
			wantStatus(t, request(t, url, "GET /dies HTTP/1.1", header).in, 502)
			wantStatus(t, request(t, url, "GET / HTTP/1.1", header).in, 200)
			wantStatus(t, request(t, url, "GET /dies HTTP/1.1", header).in, 502)
			if got := w.node("n1").requests(); got != 3 {
				t.Errorf("%s, header %q: the application received %d requests, want 3", node, header, got)
			}
		}
	}
}

// The client never receives a complete response if a commit that was made during its body lacks a quorum.
func TestCommitDuringBodyIsSynced(t *testing.T) {
	const size = 2 * maxBufferedBody
	for _, tt := range []struct{ node, line, length string }{
		{"n1", "POST / HTTP/1.1", ""},
		{"n2", "POST / HTTP/1.1", ""},
		{"n2", "GET /primary HTTP/1.1", ""},
		{"n1", "POST / HTTP/1.1", strconv.Itoa(size + 1)},
		{"n2", "POST / HTTP/1.1", strconv.Itoa(size + 1)},
		{"n1", "POST / HTTP/1.0", ""},
	} {
		commit := make(chan struct{}, 1)
		w := newFakeCluster(t, Rules{Sync: true, AlwaysPrimary: []string{"/primary"}}, func(n *fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, _ *http.Request) {
				if tt.length != "" {
					rw.Header().Set("Content-Length", tt.length)
				}
				_, _ = rw.Write(make([]byte, size))
				_ = http.NewResponseController(rw).Flush()
				select {
				case <-commit:
				case <-t.Context().Done():
				}
				n.set(n.at() + 1)
				fmt.Fprint(rw, "!")
			}
		})
		for _, majority := range []bool{true, false} {
			resp := wantStatus(t, request(t, w.node(tt.node).front.URL, tt.line, "Content-Length: 0\r\n").in, 200)
			if !majority {
				w.loseMajority()
			}
			commit <- struct{}{}
			if n, err := io.Copy(io.Discard, resp.Body); (err == nil) != majority || majority && n != size+1 {
				t.Errorf("%+v, majority %t: %d bytes, %v", tt, majority, n, err)
			}
		}
		w.wantLogged("confirm the commits of a streamed response")
	}
}

// A small body is read before the only sync, so the client gets an error status instead of half a response.
func TestCommitDuringSmallBodyFailsTheResponse(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true}, func(n *fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			rw.Header().Set("Content-Length", "5")
			_ = http.NewResponseController(rw).Flush()
			time.Sleep(10 * time.Millisecond) // lets a proxy that syncs too early fail the test
			n.set(n.at() + 1)
			fmt.Fprint(rw, "saved")
		}
	})
	w.client().do("n2", "POST", "/", "").want(t, 200, "saved")
	w.loseMajority()
	w.client().do("n2", "POST", "/", "").want(t, 502, "its commits may be lost")
}

func TestAlwaysPrimaryStreamsEndWithTheEpoch(t *testing.T) {
	for _, next := range []string{"n2", "n1", ""} { // another primary, the same one in a new epoch, none
		w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/primary"}}, streams)
		var pinned, free []rawClient
		for _, n := range w.nodes[:2] {
			pinned = append(pinned, request(t, n.front.URL, "GET /primary HTTP/1.1", ""))
			wantStatus(t, pinned[len(pinned)-1].in, 200)
			for path, list := range map[string]*[]rawClient{"/primary": &pinned, "/": &free} {
				c := request(t, n.front.URL, "GET "+path+" HTTP/1.1", upgradeHeader)
				wantStatus(t, c.in, 101)
				c.wantEcho(t)
				*list = append(*list, c)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		if w.node("n1").proxy.Settle(ctx); ctx.Err() != nil {
			t.Error("a switchover waits for streams")
		}
		cancel()
		w.elect(next)
		for _, c := range pinned {
			c.wantClosed(t)
		}
		for _, c := range free {
			c.wantEcho(t)
			c.Close()
		}
	}
}

// If the primary's host vanishes, the forwarding node closes the stream. Here the old primary has no reason to
// close it, because the stream is a read that was forwarded for its bookmark.
func TestStreamFromDeadPrimaryIsClosed(t *testing.T) {
	w := newFakeCluster(t, Rules{}, streams)
	c := request(t, w.node("n2").front.URL, "GET / HTTP/1.1", HeaderBookmark+": *\r\n")
	wantStatus(t, c.in, 200)
	w.mu.Lock()
	w.dead["n1"] = true
	w.mu.Unlock()
	w.elect("n3")
	c.wantClosed(t)
}

func TestSettleWaitsForAlwaysPrimaryGet(t *testing.T) {
	began, end := make(chan struct{}), make(chan struct{})
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}}, func(*fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { close(began); <-end }
	})
	done := w.client().async("n2", "GET", "/", "")
	<-began
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if w.node("n1").proxy.Settle(ctx); ctx.Err() == nil {
		t.Error("Settle returned while the GET was in flight")
	}
	close(end)
	(<-done).want(t, 200, "")
}

func TestAbandonedRequestFreesTheApplication(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, line, contentType string
		early                   bool // the client leaves before the response starts
	}{
		{"events", "GET / HTTP/1.1", "text/event-stream", false},
		{"events that start too late", "GET / HTTP/1.1", "text/event-stream", true},
		{"forwarded chunks", "POST / HTTP/1.1", "application/x-ndjson", false},
		{"long poll", "GET / HTTP/1.1", "", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			began, start, freed := make(chan struct{}), make(chan struct{}), make(chan struct{})
			w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
				return func(rw http.ResponseWriter, r *http.Request) {
					close(began)
					if <-start; tt.contentType != "" {
						rw.Header().Set("Content-Type", tt.contentType)
						_ = http.NewResponseController(rw).Flush()
					}
					<-r.Context().Done()
					close(freed)
				}
			})
			c := request(t, w.node("n2").front.URL, tt.line, "")
			<-began
			if tt.contentType == "" {
				time.Sleep(halfCloseWindow)
			}
			if tt.early {
				c.Close()
			}
			if close(start); !tt.early {
				wantStatus(t, c.in, 200)
				c.Close()
			}
			select {
			case <-freed:
			case <-time.After(patience):
				t.Error("the application's connection is still open")
			}
		})
	}
}

// WebSockets count against the connection limit of the node that the client uses and of the primary. They
// leave room for other requests, and free their share when they close.
func TestWebSocketsAreLimited(t *testing.T) {
	for _, limited := range []string{"n1", "n2"} {
		w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}, Hold: -1}, streams)
		w.node(limited).proxy.cfg.MaxConns = 4
		url := w.node("n2").front.URL
		var open []rawClient
		for range 3 {
			open = append(open, request(t, url, "GET / HTTP/1.1", upgradeHeader))
			wantStatus(t, open[len(open)-1].in, 101)
		}
		wantStatus(t, request(t, url, "GET / HTTP/1.1", upgradeHeader).in, 503)
		w.wantLogged("connection limit")
		events := request(t, url, "GET / HTTP/1.1", "")
		wantStatus(t, events.in, 200)
		for _, c := range append(open, events) {
			c.Close()
		}
		for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
			c := request(t, url, "GET / HTTP/1.1", upgradeHeader)
			resp, err := http.ReadResponse(c.in, nil)
			if c.Close(); err == nil && resp.StatusCode == 101 {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("%s: closed WebSockets still count: %+v, %v", limited, resp, err)
			}
		}
	}
}
