package virtualtest

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts, which are named by their IP addresses. It is safe for concurrent use.
type Network struct {
	local *Process

	mu        sync.Mutex // guards the fields below, and the state of all processes and sockets
	roundTrip map[link]time.Duration
	cut       map[link]bool
	mtu       map[link]int
	rate      map[link]int
	off       map[netip.Addr]bool
	listeners map[netip.AddrPort]*listener
	packets   map[netip.AddrPort]*packetConn
	conns     map[*conn]struct{}
	lastPort  uint16
}

// link is one direction between two hosts.
type link struct{ from, to netip.Addr }

func linkOf(from, to string) link { return link{netip.MustParseAddr(from), netip.MustParseAddr(to)} }

func (l link) reverse() link { return link{l.to, l.from} }

func newNetwork() *Network {
	n := &Network{roundTrip: map[link]time.Duration{}, cut: map[link]bool{}, off: map[netip.Addr]bool{},
		mtu: map[link]int{}, rate: map[link]int{},
		listeners: map[netip.AddrPort]*listener{}, packets: map[netip.AddrPort]*packetConn{}, conns: map[*conn]struct{}{}}
	n.local = n.Start("127.0.0.1")
	return n
}

// SetRoundTrip sets the round-trip time between two hosts. The default is half a millisecond.
func (n *Network) SetRoundTrip(a, b string, d time.Duration) {
	n.change(func() { n.roundTrip[linkOf(a, b)], n.roundTrip[linkOf(b, a)] = d, d })
}

// Throttle limits each TCP connection from one host to another to a number of bytes per second.
func (n *Network) Throttle(from, to string, rate int) {
	n.change(func() { n.rate[linkOf(from, to)] = rate })
}

// Cut drops all packets from one host to another. The opposite direction is unaffected.
func (n *Network) Cut(from, to string) { n.change(func() { n.cut[linkOf(from, to)] = true }) }

// DropLarge silently drops the packets of more than size bytes from one host to another, like a gateway with a smaller
// MTU whose ICMP messages are filtered. Each write is one packet. A connection stalls from its first large write on.
func (n *Network) DropLarge(from, to string, size int) {
	n.change(func() { n.mtu[linkOf(from, to)] = size })
}

// Heal undoes every Cut and DropLarge.
func (n *Network) Heal() { n.change(func() { clear(n.cut); clear(n.mtu) }) }

// DropsLarge reports whether [Network.DropLarge] applies from one host to another.
func (n *Network) DropsLarge(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mtu[linkOf(from, to)] > 0
}

func (n *Network) fits(l link, data []byte) bool { return n.mtu[l] == 0 || len(data) <= n.mtu[l] }

// Reaches reports whether packets from one host arrive at another.
func (n *Network) Reaches(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.up(linkOf(from, to))
}

// change modifies the links and lets the connections react.
func (n *Network) change(modify func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	modify()
	for c := range n.conns {
		c.linkChanged()
	}
}

func (n *Network) up(l link) bool { return !n.cut[l] && !n.off[l.from] && !n.off[l.to] }

// delay returns the travel time of one packet. It varies by 2%, so that the hosts do not run in lockstep.
func (n *Network) delay(l link) time.Duration {
	d := max(n.roundTrip[l], 500*time.Microsecond) / 2
	return d - rand.N(d/50)
}

// Process owns sockets on one host. It implements network.Network.
type Process struct {
	net  *Network
	host netip.Addr
	dead bool
}

// Start returns a new process on a host, and switches the host on if necessary.
func (n *Network) Start(host string) *Process {
	p := &Process{net: n, host: netip.MustParseAddr(host)}
	n.change(func() { delete(n.off, p.host) })
	return p
}

// Kill permanently disconnects the process. Its peers see closed connections and refused dials.
func (p *Process) Kill() {
	p.net.change(func() {
		p.dead = true
		for c := range p.net.conns {
			if c.process == p {
				c.fail(syscall.ECONNABORTED)
			}
		}
	})
}

// PowerOff is like Kill, but the whole host stays silent until the next [Network.Start].
func (p *Process) PowerOff() {
	p.net.change(func() { p.net.off[p.host] = true })
	p.Kill()
}

// resolve parses an address. The name localhost and unspecified addresses stand for the process's host.
func (p *Process) resolve(address string) (netip.AddrPort, error) {
	if rest := strings.TrimPrefix(address, "localhost"); strings.HasPrefix(rest, ":") {
		address = "0.0.0.0" + rest
	}
	at, err := netip.ParseAddrPort(address)
	if at.Addr().IsUnspecified() {
		at = netip.AddrPortFrom(p.host, at.Port())
	}
	return at, err
}

// bind returns the address for a new socket. The caller holds the network's lock.
func (p *Process) bind(address string) (netip.AddrPort, error) {
	at, err := p.resolve(address)
	switch {
	case err != nil:
	case p.dead || at.Addr() != p.host:
		err = opError("listen", syscall.EADDRNOTAVAIL)
	case at.Port() == 0:
		p.net.lastPort++
		at = netip.AddrPortFrom(p.host, p.net.lastPort|1<<15)
	}
	return at, err
}

// Dial opens a TCP connection. It honors the dialer's Timeout and KeepAliveConfig.
func (p *Process) Dial(ctx context.Context, dialer net.Dialer, address string) (net.Conn, error) {
	to, err := p.resolve(address)
	if err != nil {
		return nil, opError("dial", err)
	}
	if dialer.Timeout == 0 {
		dialer.Timeout = 2 * time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, dialer.Timeout)
	defer cancel()
	n, there := p.net, link{p.host, to.Addr()}
	for resend, answered := time.Second, false; !answered; resend *= 2 {
		n.mu.Lock()
		wait := resend
		if answered = n.up(there) && n.up(there.reverse()); answered {
			wait = 2 * n.delay(there)
		}
		n.mu.Unlock()
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, opError("dial", ctx.Err())
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	from, err := p.bind(":0")
	l := n.listeners[to]
	if err != nil || l == nil || !l.open() {
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	near, far := newConn(p, from, dialer.KeepAliveConfig), newConn(l.process, to, l.keepAlive)
	near.peer, far.peer = far, near
	near.linkChanged()
	far.linkChanged()
	l.backlog = append(l.backlog, far)
	l.cond.Broadcast()
	return near, nil
}

func opError(op string, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Err: err}
}
