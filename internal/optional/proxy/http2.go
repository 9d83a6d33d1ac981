package proxy

// Over HTTP/2, one connection carries many requests. No request may delay, end or outnumber the others on it.

import (
	"crypto/tls"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// protocolHTTP2 is the name under which TLS negotiates HTTP/2.
const protocolHTTP2 = "h2"

const (
	maxStreams = 100 // concurrent requests on one connection
	// streamWindow is how much of an upload a client may send before the proxy reads it. It bounds both the memory of a
	// held upload, and the bytes per round trip.
	streamWindow = 256 << 10
	// streamLinger limits how long the proxy discards an upload after an early response. The response ends only then.
	streamLinger = 500 * time.Millisecond
	// goAwayGrace is how long an idle connection stays open at a shutdown, so that its client can read the GOAWAY frame.
	goAwayGrace = 100 * time.Millisecond
)

// http2Config returns the server's limits for HTTP/2.
//
// The connection's window covers those of all streams. Otherwise uploads that are held, or that wait for a busy
// application, would use it up and block the one upload that the application is reading. Package http documents a maximum
// of 4 MiB without enforcing it; TestUnreadUploadsBlockNoOtherStream fails if that changes.
func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10,
		MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: maxStreams * streamWindow}
}

// isStream reports whether r shares its connection with other requests.
func isStream(r *http.Request) bool { return r.ProtoMajor == 2 }

// fitsRequestLine reports whether r can be passed on over HTTP/1.1, in which white space separates a request's method from
// its target. The HTTP/2 server accepts white space in both.
func fitsRequestLine(r *http.Request) bool {
	return !strings.ContainsAny(r.Method, " \t") && !strings.ContainsAny(r.URL.RawQuery, " \t")
}

// discardUpload sends the response, and then briefly discards the rest of the request's body. The server resets a stream
// whose body is incomplete, and some clients, such as curl 7.88, drop a response that arrives together with that reset.
func (t *delivery) discardUpload() {
	control := http.NewResponseController(t.w)
	if control.Flush() == nil && control.SetReadDeadline(time.Now().Add(streamLinger)) == nil {
		t.body.discard()
	}
}

// idleStreamConns holds the HTTP/2 connections that have no request. [http.Server.Shutdown] waits a second for the client
// of each to close it, which a sleeping phone never does. A restarting node refuses connections for all that time. The zero
// value is ready to use. It is safe for concurrent use.
type idleStreamConns struct {
	mu    sync.Mutex
	since map[*tls.Conn]time.Time
}

// track is a part of the server's ConnState hook.
func (c *idleStreamConns) track(conn net.Conn, state http.ConnState) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return
	}
	idle := state == http.StateIdle && secure.ConnectionState().NegotiatedProtocol == protocolHTTP2
	c.mu.Lock()
	defer c.mu.Unlock()
	if !idle {
		delete(c.since, secure)
		return
	}
	if c.since == nil {
		c.since = map[*tls.Conn]time.Time{}
	}
	c.since[secure] = time.Now()
}

// closeIdleBefore closes the connections whose last request ended before the given time. The others may still have the end
// of a response in their buffers.
func (c *idleStreamConns) closeIdleBefore(limit time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn, since := range c.since {
		if since.Before(limit) {
			_ = conn.NetConn().Close() // skips the TLS close alert, which the client could block
		}
	}
}
