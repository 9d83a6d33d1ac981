package stream

import (
	"context"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// ServerPool remembers the other servers of an external NATS cluster, which a server announces to its clients. The NATS client
// uses them only to reconnect, and forgets them when it is closed. Subscribers and sinks create a new client for each
// connection, so without this memory they would depend on the configured servers alone.
//
// Use one ServerPool for each configured URL. The zero value knows no servers, and a nil ServerPool learns none. It is safe for
// concurrent use.
type ServerPool struct {
	mu sync.Mutex
	// origin is the last configured server that accepted a connection. Its scheme and credentials apply to the others.
	origin    url.URL
	addresses []string // HOST:PORT
	attempts  int      // selects the next address
}

// dial connects like [Login.Dial]. If that fails, it tries one announced server, and the next one at the next call. Announced
// addresses are often unreachable, as behind a load balancer, so trying all would delay the return to a configured server.
// The error is that of the configured servers.
func (p *ServerPool) dial(ctx context.Context, login Login, servers string, timeout time.Duration,
	options ...nats.Option) (*nats.Conn, error) {
	if p == nil {
		return login.Dial(ctx, servers, timeout, options...)
	}
	options = append(options, nats.DiscoveredServersHandler(p.learn))
	nc, err := login.Dial(ctx, servers, timeout, options...)
	if err == nil {
		p.setOrigin(nc)
		p.learn(nc)
		return nc, nil
	}
	server, address, ok := p.next()
	if !ok {
		return nil, err
	}
	redirect := func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == server.Host {
			to = address
		}
		return new(net.Dialer).DialContext(ctx, network, to)
	}
	options = append(options, nats.SetCustomDialer(ctxDialer{ctx, timeout, redirect}))
	nc, otherErr := login.Dial(ctx, server.String(), timeout, options...)
	if otherErr != nil {
		return nil, err
	}
	p.learn(nc)
	return nc, nil
}

// setOrigin records the configured server to which nc has just connected.
func (p *ServerPool) setOrigin(nc *nats.Conn) {
	if u, err := url.Parse(nc.ConnectedUrl()); err == nil && u.Host != "" {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.origin = *u
	}
}

// learn records the servers that have been announced to nc, if there are any.
func (p *ServerPool) learn(nc *nats.Conn) {
	var addresses []string
	for _, server := range nc.DiscoveredServers() {
		if u, err := url.Parse(server); err == nil {
			addresses = append(addresses, u.Host)
		}
	}
	if len(addresses) > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.addresses = addresses
	}
}

// next returns an announced address, and the URL under which to connect to it.
//
// Servers usually announce IP addresses, which their certificates lack. As in the NATS client's own reconnects, the
// certificate at such an address must have the configured name, so the URL keeps that name.
func (p *ServerPool) next() (server url.URL, address string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.addresses) == 0 || p.origin.Host == "" {
		return server, "", false
	}
	server = p.origin
	address = p.addresses[p.attempts%len(p.addresses)]
	p.attempts++
	host, _, _ := net.SplitHostPort(address)
	if keepsName := net.ParseIP(host) != nil && net.ParseIP(server.Hostname()) == nil; !keepsName {
		server.Host = address
	}
	return server, address, true
}
