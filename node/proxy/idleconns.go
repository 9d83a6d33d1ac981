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
	timeout  time.Duration // how long a connection may be idle
	lifetime time.Duration // the age from which a connection is not reused; 0 means no limit

	mu       sync.Mutex
	conns    []*upstreamConn // ordered by idleSince, oldest first; guarded by mu
	sweeping bool            // a call of sweep is scheduled; guarded by mu
}

// put adds a connection to the pool, or closes it if it is too old. If the pool is full, put closes the connection
// that has been idle the longest.
func (p *idleConns) put(c *upstreamConn) {
	if p.tooOld(c) {
		c.close()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.idleSince = time.Now()
	if p.conns = append(p.conns, c); len(p.conns) > maxIdleConns {
		p.conns[0].close()
		p.conns = slices.Delete(p.conns, 0, 1)
	}
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(p.timeout, p.sweep)
	}
}

func (p *idleConns) tooOld(c *upstreamConn) bool {
	return p.lifetime > 0 && time.Since(c.opened) >= p.lifetime
}

// take removes and returns the most recently used connection to host that is still usable, or nil.
func (p *idleConns) take(host string) *upstreamConn {
	for {
		c := p.pop(host)
		if c == nil {
			return nil
		}
		if time.Since(c.idleSince) < p.timeout && !p.tooOld(c) && isQuiet(c.conn) {
			return c
		}
		c.close()
	}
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

// sweep closes the connections that have timed out, and schedules itself again while others remain.
func (p *idleConns) sweep() {
	p.closeOlder(p.timeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sweeping = len(p.conns) > 0; p.sweeping {
		time.AfterFunc(p.timeout-time.Since(p.conns[0].idleSince), p.sweep)
	}
}

// closeOlder closes the connections that have been idle for at least the given time.
func (p *idleConns) closeOlder(age time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = slices.DeleteFunc(p.conns, func(c *upstreamConn) bool {
		old := time.Since(c.idleSince) >= age
		if old {
			c.close()
		}
		return old
	})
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
