package virtualtest

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// socket is the part that listeners, connections and UDP ports share. Unexported methods require the network's lock,
// which is cond.L.
type socket struct {
	process *Process
	at      netip.AddrPort
	cond    sync.Cond // broadcast when a blocked call may be able to continue
	timer   *time.Timer
	alarm   time.Time // when timer fires

	closed                      bool
	inbox                       []packet // in order of arrival
	readDeadline, writeDeadline time.Time
}

// packet is a datagram, or a part of a stream. A packet without data ends the stream.
type packet struct {
	arrives time.Time
	from    netip.AddrPort
	data    []byte
}

func (s *socket) init(p *Process, at netip.AddrPort) { s.process, s.at, s.cond.L = p, at, &p.net.mu }

func passed(t time.Time) bool { return !t.IsZero() && !t.After(time.Now()) }

// wakeAt makes the blocked calls check their conditions no later than t, unless t is zero.
func (s *socket) wakeAt(t time.Time) {
	switch {
	case t.IsZero():
	case passed(t):
		s.cond.Broadcast()
	case s.timer == nil:
		s.alarm, s.timer = t, time.AfterFunc(time.Until(t), func() {
			s.cond.L.Lock()
			defer s.cond.L.Unlock()
			s.alarm = time.Time{}
			s.cond.Broadcast()
		})
	case s.alarm.IsZero() || t.Before(s.alarm):
		s.alarm = t
		s.timer.Reset(time.Until(t))
	}
}

// awaitPacket blocks until the first packet of the inbox has arrived.
func (s *socket) awaitPacket() error {
	for ; ; s.cond.Wait() {
		switch {
		case s.closed:
			return opError("read", net.ErrClosed)
		case passed(s.readDeadline):
			return opError("read", os.ErrDeadlineExceeded)
		case len(s.inbox) == 0:
		case passed(s.inbox[0].arrives):
			return nil
		default:
			s.wakeAt(s.inbox[0].arrives)
		}
		s.wakeAt(s.readDeadline)
	}
}

// closeOnce locks the network, closes the socket and calls release.
func (s *socket) closeOnce(release func()) error {
	s.cond.L.Lock()
	defer s.cond.L.Unlock()
	if s.closed {
		return opError("close", net.ErrClosed)
	}
	s.closed = true
	s.cond.Broadcast()
	release()
	return nil
}

func (s *socket) SetReadDeadline(t time.Time) error  { return s.setDeadlines(t, &s.readDeadline) }
func (s *socket) SetWriteDeadline(t time.Time) error { return s.setDeadlines(t, &s.writeDeadline) }

func (s *socket) SetDeadline(t time.Time) error {
	return s.setDeadlines(t, &s.readDeadline, &s.writeDeadline)
}

// setDeadlines locks the network and sets deadlines to t.
func (s *socket) setDeadlines(t time.Time, deadlines ...*time.Time) error {
	s.cond.L.Lock()
	defer s.cond.L.Unlock()
	for _, d := range deadlines {
		*d = t
	}
	s.wakeAt(t)
	return nil
}

type listener struct {
	socket
	keepAlive net.KeepAliveConfig
	backlog   []*conn
}

// Listen opens a TCP port. It honors config.KeepAliveConfig.
func (p *Process) Listen(_ context.Context, config net.ListenConfig, address string) (net.Listener, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	at, err := p.bind(address)
	if err != nil {
		return nil, err
	}
	if old := p.net.listeners[at]; old != nil && old.open() {
		return nil, opError("listen", syscall.EADDRINUSE)
	}
	l := &listener{keepAlive: config.KeepAliveConfig}
	l.init(p, at)
	p.net.listeners[at] = l
	return l, nil
}

func (s *socket) open() bool { return !s.closed && !s.process.dead }

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	l.cond.L.Lock()
	defer l.cond.L.Unlock()
	for ; !l.closed; l.cond.Wait() {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
	}
	return nil, opError("accept", net.ErrClosed)
}

func (l *listener) Close() error {
	return l.closeOnce(func() {
		for _, c := range l.backlog {
			c.fail(syscall.ECONNABORTED)
		}
	})
}

type packetConn struct{ socket }

// ListenPacket opens a UDP port.
func (p *Process) ListenPacket(_ context.Context, address string) (net.PacketConn, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	at, err := p.bind(address)
	if err != nil {
		return nil, err
	}
	if old := p.net.packets[at]; old != nil && old.open() {
		return nil, opError("listen", syscall.EADDRINUSE)
	}
	c := &packetConn{}
	c.init(p, at)
	p.net.packets[at] = c
	return c, nil
}

func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.at) }

func (c *packetConn) Close() error { return c.closeOnce(func() {}) }

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	if err := c.awaitPacket(); err != nil {
		return 0, nil, err
	}
	p := c.inbox[0]
	c.inbox = c.inbox[1:]
	return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
}

func (c *packetConn) WriteTo(b []byte, address net.Addr) (int, error) {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	to, err := c.process.resolve(address.String())
	if c.closed {
		err = net.ErrClosed
	} else if passed(c.writeDeadline) {
		err = os.ErrDeadlineExceeded
	}
	if err != nil {
		return 0, opError("write", err)
	}
	n, there := c.process.net, link{c.at.Addr(), to.Addr()}
	if peer := n.packets[to]; peer != nil && peer.open() && c.open() && n.up(there) && n.fits(there, b) {
		peer.inbox = append(peer.inbox, packet{time.Now().Add(n.delay(there)), c.at, bytes.Clone(b)})
		slices.SortStableFunc(peer.inbox, func(a, b packet) int { return a.arrives.Compare(b.arrives) })
		peer.wakeAt(peer.inbox[0].arrives)
	}
	return len(b), nil
}
