package proxy

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// scriptedServer starts a server and returns an upstream that connects to it. The server answers each request
// with the text that the respond callback returns. If the callback also returns true, the server then closes
// the connection and sends on the returned channel.
func scriptedServer(t *testing.T, respond func(request int) (text string, hangUp bool)) (u *upstream, dials *atomic.Int32, closed chan struct{}) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	dials, closed = new(atomic.Int32), make(chan struct{}, 10)
	var requests atomic.Int32
	serve := func(conn net.Conn) {
		defer conn.Close()
		for in := bufio.NewReader(conn); ; {
			r, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			text, hangUp := respond(int(requests.Add(1)))
			_, _ = io.WriteString(conn, text)
			if hangUp {
				conn.Close()
				closed <- struct{}{}
				return
			}
		}
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
	u = newUpstream(time.Hour, func(context.Context, string) (net.Conn, error) {
		dials.Add(1)
		return net.Dial("tcp", ln.Addr().String())
	})
	t.Cleanup(u.CloseIdleConnections)
	return u, dials, closed
}

// fetch returns the body of the response to one request, or "error".
func fetch(t *testing.T, u *upstream, method string) string {
	t.Helper()
	ctx := context.WithValue(t.Context(), attemptKey{}, &attempt{once: !safe(method)})
	r, err := http.NewRequestWithContext(ctx, method, "http://application/", strings.NewReader("body"))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := u.RoundTrip(r)
	if err != nil {
		return "error"
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return "error"
	}
	return string(body)
}

// Each case sends two requests and counts the connections used. The first connection is reused only after a
// complete, well-formed keep-alive response, so leftover bytes never reach the second request. If the server
// closes a reused connection without responding, a GET is retried but a POST is not.
func TestUpstreamConnectionReuse(t *testing.T) {
	const first, second = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n2"
	for _, tt := range []struct {
		name, response string
		hangUp         bool // the server closes the connection after its first response
		dropSecond     bool // close the connection instead of answering the second request
		method, want   string
		dials          int32
	}{
		{name: "keep-alive", response: first, method: "POST", want: "12", dials: 1},
		{name: "chunked", response: "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n", method: "POST", want: "12", dials: 1},
		{name: "early hints", response: "HTTP/1.1 103 Early Hints\r\n\r\n" + first, method: "POST", want: "12", dials: 1},
		{name: "no content", response: "HTTP/1.1 204 No Content\r\n\r\n", method: "POST", want: "2", dials: 1},
		{name: "no content with a length", response: "HTTP/1.1 204 No Content\r\nContent-Length: 1\r\n\r\n", method: "POST", want: "2", dials: 2},
		{name: "not modified in chunks", response: "HTTP/1.1 304 Not Modified\r\nTransfer-Encoding: chunked\r\n\r\n", method: "GET", want: "2", dials: 2},
		{name: "closed while idle", response: first, hangUp: true, method: "POST", want: "12", dials: 2},
		{name: "connection close", response: strings.Replace(first, "OK", "OK\r\nConnection: close", 1), method: "POST", want: "12", dials: 2},
		{name: "surplus response", response: first + first, method: "POST", want: "12", dials: 2},
		{name: "truncated", response: first[:len(first)-1], hangUp: true, method: "POST", want: "error2", dials: 2},
		{name: "unrequested upgrade", response: "HTTP/1.1 101 Switching Protocols\r\n\r\n", method: "POST", want: "error2", dials: 2},
		{name: "endless header", response: "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", maxResponseHeader), method: "POST", want: "error2", dials: 2},
		{name: "read is retried", response: first, dropSecond: true, method: "GET", want: "12", dials: 2},
		{name: "write is not retried", response: first, dropSecond: true, method: "POST", want: "1error", dials: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			u, dials, closed := scriptedServer(t, func(request int) (string, bool) {
				switch {
				case request == 1:
					return tt.response, tt.hangUp
				case request == 2 && tt.dropSecond:
					return "", true
				}
				return second, false
			})
			got := fetch(t, u, tt.method)
			if tt.hangUp {
				<-closed
			}
			if got += fetch(t, u, tt.method); got != tt.want || dials.Load() != tt.dials {
				t.Errorf("responses %q over %d connections, want %q over %d", got, dials.Load(), tt.want, tt.dials)
			}
		})
	}
}
