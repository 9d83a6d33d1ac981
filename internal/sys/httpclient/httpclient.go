// Package httpclient keeps the HTTP clients of stores and webhooks from reusing dead connections.
//
// A NAT gateway or a load balancer that forgets a connection drops its packets silently. HTTP/2 would send every retry
// over that connection, and HTTP/1.1 would wait on each of its idle connections in turn. A [Pool] therefore moves to new
// connections after a timeout, and pings close the HTTP/2 connections that are left behind.
package httpclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	pingAfter = 10 * time.Second // of silence from the server
	// pingTimeout is long, because on a slow link a ping waits behind an upload's data.
	pingTimeout = time.Minute
	// minAge is how long a Pool keeps its connections despite timeouts. Otherwise, a caller whose deadline is shorter than
	// a handshake would never get a connection.
	minAge = 10 * time.Second
)

// NewTransport returns a transport with [EnablePings] applied. It uses the proxy in the environment, and trusts the
// system's certificates or those in SSL_CERT_FILE.
func NewTransport() *http.Transport {
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		ForceAttemptHTTP2: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: 90 * time.Second,
		TLSHandshakeTimeout: 10 * time.Second, ExpectContinueTimeout: time.Second,
	}
	EnablePings(t)
	return t
}

// EnablePings makes t close an HTTP/2 connection that does not respond to a ping.
func EnablePings(t *http.Transport) {
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout}
}

// Doer sends a request, as [http.Client] does.
type Doer interface {
	Do(*http.Request) (*http.Response, error)
}

// Pool is a [Doer] that stops reusing its connections after a timeout. It is safe for concurrent use.
type Pool struct {
	// New returns a client with a transport of its own, which must close idle connections after some time.
	New func() Doer

	mu      sync.Mutex
	client  Doer      // nil until the next request; guarded by mu
	created time.Time // guarded by mu
}

// Do sends r, and calls [Pool.Retire] if r's deadline passes without a response.
func (p *Pool) Do(r *http.Request) (*http.Response, error) {
	resp, err := p.current().Do(r)
	if err != nil && errors.Is(r.Context().Err(), context.DeadlineExceeded) {
		p.Retire()
	}
	return resp, err
}

func (p *Pool) current() Doer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.client == nil {
		p.client, p.created = p.New(), time.Now()
	}
	return p.client
}

// Retire makes later requests use new connections. Running requests continue, because the server may only be slow.
func (p *Pool) Retire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.created) >= minAge {
		p.client = nil
	}
}
