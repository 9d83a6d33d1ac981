package virtualtest

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// These values approximate Linux's defaults.
const (
	window           = 4 << 20 // bytes that the peer has not read, at which a write blocks
	firstRetransmit  = 200 * time.Millisecond
	retransmitLimit  = 15 * time.Minute  // how long data may stay unacknowledged
	defaultKeepAlive = 150 * time.Second // how long an idle connection survives a partition with Go's settings
	linearRetries    = 6                 // retransmissions without backoff, with TCP_THIN_LINEAR_TIMEOUTS
	thinPackets      = 4                 // unacknowledged packets from which that option has no effect
)

// conn is one end of a TCP connection. During a partition it behaves as TCP does: it retransmits with exponential
// backoff, and fails when its keep-alive probes or its data stay unacknowledged for too long. If only the opposite
// direction is cut, its data still arrives, but is not acknowledged.
type conn struct {
	socket
	peer                   *conn
	keepAlive, userTimeout time.Duration
	linear                 bool // see SetLinearTimeouts

	err     error       // why this end has failed or was closed
	ended   time.Time   // when the peer learns of err
	unread  int         // bytes written that the peer has not read
	lost    [][]byte    // packets to retransmit
	unacked time.Time   // when the oldest unacknowledged packet was first sent
	busy    time.Time   // when a throttled link has carried the last packet
	giveUp  *time.Timer // set during a partition
}

func newConn(p *Process, at netip.AddrPort, k net.KeepAliveConfig) *conn {
	c := &conn{keepAlive: defaultKeepAlive, userTimeout: retransmitLimit}
	if k.Enable {
		c.keepAlive = k.Idle + time.Duration(k.Count)*k.Interval
	}
	c.init(p, at)
	p.net.conns[c] = struct{}{}
	return c
}

func (c *conn) link() link { return link{c.at.Addr(), c.peer.at.Addr()} }

// linkChanged starts or ends the handling of a partition.
func (c *conn) linkChanged() {
	n := c.process.net
	tooLarge := slices.ContainsFunc(c.lost, func(data []byte) bool { return !n.fits(c.link(), data) })
	switch up := n.up(c.link()) && n.up(c.link().reverse()) && !tooLarge; {
	case !up && c.giveUp == nil:
		c.giveUp = time.AfterFunc(c.keepAlive, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			c.fail(syscall.ETIMEDOUT)
		})
	case up && c.giveUp != nil:
		c.giveUp.Stop()
		resend := time.Now().Add(firstRetransmit) // a failed end responds to the peer's next packet with a reset
		if c.err == nil && len(c.lost) > 0 {
			resend = c.nextRetransmit()
		}
		for _, data := range c.lost {
			c.deliver(data, resend)
		}
		c.giveUp, c.lost, c.unacked = nil, nil, time.Time{}
	}
}

// nextRetransmit returns when the lost packets are next sent.
func (c *conn) nextRetransmit() time.Time {
	at, pause := c.unacked, firstRetransmit+c.process.net.roundTrip[c.link()]
	for retries := 1; passed(at); retries++ {
		at = at.Add(pause)
		if !c.linear || retries > linearRetries || len(c.lost) >= thinPackets {
			pause *= 2
		}
	}
	return at
}

func (c *conn) send(data []byte) {
	switch n := c.process.net; {
	case len(c.lost) > 0 || !n.up(c.link()):
		c.lost = append(c.lost, data)
	case !n.fits(c.link(), data):
		c.lost = append(c.lost, data)
		c.linkChanged()
	default:
		c.deliver(data, time.Now())
	}
	if c.giveUp != nil && c.unacked.IsZero() {
		c.unacked = time.Now()
		c.giveUp.Reset(c.userTimeout) // TCP sends no keep-alive probes while it retransmits
	}
}

func (c *conn) deliver(data []byte, sent time.Time) {
	if rate := c.process.net.rate[c.link()]; rate > 0 {
		sent = sent.Add(max(0, c.busy.Sub(sent)) + time.Duration(len(data))*time.Second/time.Duration(rate))
		c.busy = sent
	}
	arrives := sent.Add(c.process.net.delay(c.link()))
	c.peer.inbox = append(c.peer.inbox, packet{arrives: arrives, data: data})
	c.peer.wakeAt(arrives)
	if data == nil {
		c.ended = arrives
	}
}

// fail ends the connection. Only an orderly close still retransmits lost data.
func (c *conn) fail(err error) {
	if c.err != nil {
		return
	}
	if err != net.ErrClosed {
		c.lost = nil
	}
	c.err, c.inbox = err, []packet{{arrives: time.Now()}}
	c.cond.Broadcast()
	c.send(nil)
	if c.peer.err != nil {
		delete(c.process.net.conns, c)
		delete(c.process.net.conns, c.peer)
	}
}

func (c *conn) Read(b []byte) (n int, err error) {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	if err := c.awaitPacket(); err != nil {
		return 0, err
	}
	if c.err != nil {
		return 0, opError("read", c.err)
	}
	p := &c.inbox[0]
	if p.data == nil {
		return 0, io.EOF
	}
	n = copy(b, p.data)
	if p.data = p.data[n:]; len(p.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	if c.peer.unread == window {
		c.peer.cond.Broadcast()
	}
	c.peer.unread -= n
	return n, nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	for n < len(b) {
		switch size := min(len(b)-n, window-c.unread); {
		case c.err != nil:
			return n, opError("write", c.err)
		case passed(c.writeDeadline):
			return n, opError("write", os.ErrDeadlineExceeded)
		case passed(c.peer.ended):
			return n, opError("write", syscall.EPIPE)
		case size > 0:
			c.send(bytes.Clone(b[n : n+size]))
			n, c.unread = n+size, c.unread+size
		default:
			c.wakeAt(c.writeDeadline)
			c.wakeAt(c.peer.ended)
			c.cond.Wait()
		}
	}
	return n, nil
}

// SetUserTimeout stands in for the socket option TCP_USER_TIMEOUT.
func (c *conn) SetUserTimeout(d time.Duration) {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	c.userTimeout = d
}

// SetLinearTimeouts stands in for the socket option TCP_THIN_LINEAR_TIMEOUTS.
func (c *conn) SetLinearTimeouts() {
	c.cond.L.Lock()
	defer c.cond.L.Unlock()
	c.linear = true
}

func (c *conn) Close() error         { return c.closeOnce(func() { c.fail(net.ErrClosed) }) }
func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.at) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }
