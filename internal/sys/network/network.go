// Package network is the seam between a node and the kernel's sockets. A test passes another [Network] in the context
// with which it starts the node, so that each node of a process can have its own.
package network

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// Network opens TCP and UDP sockets. Their addresses are of the types [*net.TCPAddr] and [*net.UDPAddr].
type Network interface {
	Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error)
	ListenPacket(ctx context.Context, address string) (net.PacketConn, error)
	Dial(ctx context.Context, dialer net.Dialer, address string) (net.Conn, error)
}

type key struct{}

// With returns a context that carries n.
func With(ctx context.Context, n Network) context.Context { return context.WithValue(ctx, key{}, n) }

// From returns the network that ctx carries, or else the kernel's.
func From(ctx context.Context) Network {
	if n, ok := ctx.Value(key{}).(Network); ok {
		return n
	}
	return kernel{}
}

// DialTLS connects on the network of ctx and completes a TLS handshake. The configuration must name the server.
func DialTLS(ctx context.Context, config *tls.Config, address string) (*tls.Conn, error) {
	raw, err := From(ctx).Dial(ctx, net.Dialer{}, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake's error is the one to report
		return nil, err
	}
	return conn, nil
}

type kernel struct{}

func (kernel) Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error) {
	requireRealTime()
	return config.Listen(ctx, "tcp", address)
}

func (kernel) ListenPacket(ctx context.Context, address string) (net.PacketConn, error) {
	requireRealTime()
	return new(net.ListenConfig).ListenPacket(ctx, "udp", address)
}

func (kernel) Dial(ctx context.Context, dialer net.Dialer, address string) (net.Conn, error) {
	requireRealTime()
	return dialer.DialContext(ctx, "tcp", address)
}

// requireRealTime exposes code that has dropped its test's network. A real socket would stop virtual time.
func requireRealTime() {
	if vtime.Active() {
		panic("network: a test in virtual time opens a socket with a context that carries no network")
	}
}
