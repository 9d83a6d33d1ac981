package mux

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Conn is an authenticated connection to another node of the cluster. Closing its [Mux] closes it too.
type Conn struct {
	*tls.Conn
	peer       string
	protocol   string
	keyID      string
	dialled    bool // this node initiated the connection
	tcp        net.Conn
	unregister func(*Conn) // removes the connection from Mux.conns
	once       sync.Once
	closeErr   error // result of the first Close
}

var _ net.Conn = (*Conn)(nil)

// Peer returns the ID of the node at the other end.
func (c *Conn) Peer() string { return c.peer }

// Protocol returns the ALPN that both ends agreed on.
func (c *Conn) Protocol() string { return c.protocol }

// KeyID returns the public identifier of the token that both ends authenticated with.
func (c *Conn) KeyID() string { return c.keyID }

// Write sends all of b or returns an error, after which the connection is unusable.
func (c *Conn) Write(b []byte) (int, error) {
	if len(b) <= tlsRecord {
		return c.Conn.Write(b)
	}
	return c.NetConn().(*batchConn).batch(func() (int, error) { return c.Conn.Write(b) })
}

// Close closes the connection and unblocks pending reads and writes. Further calls return the same result.
func (c *Conn) Close() error {
	c.once.Do(func() {
		c.unregister(c)
		// Close the TCP connection directly. tls.Conn.Close waits up to five seconds to send close_notify to a peer
		// that is not reading, and the alert is unnecessary because every protocol has its own framing.
		c.closeErr = c.tcp.Close()
	})
	return c.closeErr
}

// simulatedConn is a connection of the virtual network, which has methods in place of socket options.
type simulatedConn interface {
	SetUserTimeout(time.Duration)
	SetLinearTimeouts()
}

// SetPeerTimeout makes the kernel drop the connection when written data stays unacknowledged for d
// (TCP_USER_TIMEOUT), which means that the peer's host or the route to it is down. The timeout also runs
// while the peer's receive buffer is full, so it is unsuitable for streams that rely on backpressure.
//
// It also tunes the connection for heartbeats and other small messages, which then resume soon after packet loss ends.
func (c *Conn) SetPeerTimeout(d time.Duration) error {
	if simulated, ok := c.tcp.(simulatedConn); ok {
		simulated.SetUserTimeout(d)
		simulated.SetLinearTimeouts()
		return nil
	}
	raw, err := c.tcp.(syscall.Conn).SyscallConn()
	if err != nil {
		return fmt.Errorf("set peer timeout: %w", err)
	}
	var opt error
	err = raw.Control(func(fd uintptr) {
		retransmitLinearly(int(fd))
		opt = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
	if err == nil {
		err = opt
	}
	if err != nil {
		return fmt.Errorf("set peer timeout: %w", err)
	}
	return nil
}
