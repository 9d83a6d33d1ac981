package proxy

import (
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

// maxIdleConns limits the idle connections in one pool.
const maxIdleConns = 64

// idleConns is a pool of idle connections. It is safe for concurrent use.
type idleConns struct {
	timeout  time.Duration // a connection expires when it has been idle for this long
	lifetime time.Duration // it also expires at this age, unless lifetime is 0
	// closeInterval is the least mean time between two closings of expired connections, after a burst of about
	// maxIdleConns. Until its turn, an expired connection stays usable.
	closeInterval time.Duration

	mu        sync.Mutex
	conns     []*upstreamConn // ordered by idleSince, oldest first; guarded by mu
	sweeping  bool            // a call of sweep is scheduled; guarded by mu
	nextClose time.Time       // from when closeInterval allows another closing; guarded by mu
}

// put adds a connection to the pool, or closes it if it has expired. If the pool is full, put closes the connection
// that has been idle the longest.
func (p *idleConns) put(c *upstreamConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.idleSince = time.Now()
	if p.retireLocked(c) {
		return
	}
	if p.conns = append(p.conns, c); len(p.conns) > maxIdleConns {
		p.conns[0].close()
		p.conns = slices.Delete(p.conns, 0, 1)
	}
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(p.timeout, p.sweep)
	}
}

// retireLocked closes c if it has expired and closeInterval allows it, and reports whether it did.
func (p *idleConns) retireLocked(c *upstreamConn) bool {
	now := time.Now()
	tooOld := p.lifetime > 0 && now.Sub(c.opened) >= p.lifetime
	expired := tooOld || now.Sub(c.idleSince) >= p.timeout
	if !expired || now.Before(p.nextClose) {
		return false
	}
	unused := min(now.Sub(p.nextClose), maxIdleConns*p.closeInterval)
	p.nextClose = now.Add(p.closeInterval - unused)
	c.close()
	return true
}

func (p *idleConns) retire(c *upstreamConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.retireLocked(c)
}

// take removes and returns the most recently used connection to host that is still usable, or nil.
func (p *idleConns) take(host string) *upstreamConn {
	for c := p.pop(host); c != nil; c = p.pop(host) {
		if !isQuiet(c.conn) {
			c.close()
		} else if !p.retire(c) {
			return c
		}
	}
	return nil
}

func (p *idleConns) pop(host string) *upstreamConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, c := range slices.Backward(p.conns) {
		if c.host == host {
			p.conns = slices.Delete(p.conns, i, i+1)
			return c
		}
	}
	return nil
}

// sweep closes expired connections, and schedules itself again while others remain.
func (p *idleConns) sweep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = slices.DeleteFunc(p.conns, p.retireLocked)
	if p.sweeping = len(p.conns) > 0; p.sweeping {
		time.AfterFunc(max(p.timeout-time.Since(p.conns[0].idleSince), time.Until(p.nextClose)), p.sweep)
	}
}

// closeAll empties the pool, regardless of closeInterval.
func (p *idleConns) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.close()
	}
	p.conns = nil
}

// isQuiet reports whether an idle connection is still open and has no unread data. No goroutine reads from
// idle connections, so without this check a write request could be sent to a server that has already exited.
// isQuiet returns false if conn does not expose its underlying socket.
func isQuiet(conn net.Conn) bool {
	socket, ok := socketOf(conn).(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	quiet := false
	err = raw.Control(func(fd uintptr) { quiet = wouldBlock(fd) })
	return err == nil && quiet
}

// socketOf returns the connection beneath wrappers such as TLS.
func socketOf(conn net.Conn) net.Conn {
	for {
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = wrapper.NetConn()
	}
}
