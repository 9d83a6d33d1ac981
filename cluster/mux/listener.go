package mux

import (
	"net"
	"sync"
)

// Listener is a [net.Listener] for the incoming connections of one protocol, for code that runs its own
// accept loop.
type Listener struct {
	mux   *Mux
	alpn  string
	conns chan *Conn
	once  sync.Once
	done  chan struct{} // closed by Close
}

var _ net.Listener = (*Listener)(nil)

// Listener returns a listener for the incoming connections of the given ALPN protocol, replacing any handler
// for that protocol. Incoming connections wait until they are accepted.
func (m *Mux) Listener(alpn string) *Listener {
	l := &Listener{mux: m, alpn: alpn, conns: make(chan *Conn), done: make(chan struct{})}
	m.Handle(alpn, l.offer)
	return l
}

func (l *Listener) offer(conn *Conn) {
	select {
	case l.conns <- conn:
	case <-l.done:
		_ = conn.Close()
	case <-l.mux.ctx.Done():
		_ = conn.Close()
	}
}

// Accept returns the next connection, which is a *[Conn]. After the listener or its mux is closed, it
// returns an error that wraps [net.ErrClosed].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
	case <-l.mux.ctx.Done():
	}
	return nil, ErrClosed
}

// Close unblocks Accept and unregisters the handler. Accepted connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() {
		l.mux.Handle(l.alpn, nil)
		close(l.done)
	})
	return nil
}

// Addr returns the address of the node's port.
func (l *Listener) Addr() net.Addr { return l.mux.Addr() }
