// Package listener makes a listener of connections that come another way: from the node-to-node port, or
// from the process that has started this one.
package listener

import (
	"net"
	"sync"
)

// Inbox is the connections that were offered. It implements [net.Listener], and is safe for concurrent use.
type Inbox struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{} // closed by Close
}

// New returns one without any.
func NewInbox() *Inbox { return &Inbox{conns: make(chan net.Conn), done: make(chan struct{})} }

// Offer returns once a connection was accepted, or the inbox was closed and the connection with it.
func (b *Inbox) Offer(conn net.Conn) {
	select {
	case b.conns <- conn:
	case <-b.done:
		_ = conn.Close()
	}
}

// Accept implements [net.Listener].
func (b *Inbox) Accept() (net.Conn, error) {
	select {
	case conn := <-b.conns:
		return conn, nil
	case <-b.done:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (b *Inbox) Close() error {
	b.once.Do(func() { close(b.done) })
	return nil
}

// Addr implements [net.Listener].
func (b *Inbox) Addr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "lsnode" }
func (address) String() string  { return "the node-to-node port" }
