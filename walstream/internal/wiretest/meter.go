package wiretest

import (
	"context"
	"net"
	"sync/atomic"
)

// Dialer opens a network connection to a node.
type Dialer = func(context.Context) (net.Conn, error)

// Meter counts the bytes that pass through connections, and can close a connection after it has read a given
// number of bytes.
type Meter struct {
	In, Out atomic.Int64
	Limit   func() int64 // returns how many bytes a new connection may read; nil means unlimited
}

func (m *Meter) Dialer(d Dialer) Dialer {
	return func(ctx context.Context) (net.Conn, error) {
		c, err := d(ctx)
		if err != nil {
			return nil, err
		}
		mc := &metered{Conn: c, m: m, left: -1}
		if m.Limit != nil {
			mc.left = m.Limit()
		}
		return mc, nil
	}
}

type metered struct {
	net.Conn
	m    *Meter
	left int64 // bytes to read before closing; negative means unlimited; used only by Read
}

func (c *metered) Read(b []byte) (int, error) {
	if c.left == 0 {
		c.Close()
		return 0, net.ErrClosed
	}
	if c.left > 0 && int64(len(b)) > c.left {
		b = b[:c.left]
	}
	n, err := c.Conn.Read(b)
	c.m.In.Add(int64(n))
	if c.left > 0 {
		c.left -= int64(n)
	}
	return n, err
}

func (c *metered) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.m.Out.Add(int64(n))
	return n, err
}
