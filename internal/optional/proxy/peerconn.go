package proxy

// A request that may write cannot be resent after its connection has broken. So a node that closes an unused connection
// first sends a refusal on it. If a request is already on its way, its sender reads that as the response, and knows that no
// application has received the request.

import (
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// closingRefusal has status 408, which an [http.Transport] expects on an idle connection, and does not log.
const closingRefusal = "HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n" +
	headerFailed + ": " + failedRefused + ": the node has closed the connection\r\n\r\n"

// refusalTimeout limits the write of closingRefusal, because the server closes its connections one after another.
const refusalTimeout = 20 * time.Millisecond

// peerConn is a connection from another node's proxy. It is safe for concurrent use.
type peerConn struct {
	net.Conn

	mu     sync.Mutex
	busy   bool // a request has reached the handler, and its response is incomplete
	closed bool
}

// beginRequest reports whether r may be handled. It may not if its sender has been sent closingRefusal.
func beginRequest(r *http.Request) bool {
	conn, _ := r.Context().Value(lingerConnKey{}).(*lingerConn)
	c := conn.peer()
	if c == nil {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = true
	return !c.closed
}

// endRequest records that the server has sent a complete response on conn.
func endRequest(conn *lingerConn) {
	if c := conn.peer(); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.busy = false
	}
}

// peer returns the wrapped connection if c is not nil and comes from another node.
func (c *lingerConn) peer() *peerConn {
	if c == nil {
		return nil
	}
	peer, _ := c.Conn.(*peerConn)
	return peer
}

// Close implements [net.Conn].
func (c *peerConn) Close() error {
	c.mu.Lock()
	unused := !c.busy && !c.closed
	c.closed = true
	c.mu.Unlock()
	if unused && c.SetWriteDeadline(time.Now().Add(refusalTimeout)) == nil {
		_, _ = io.WriteString(c.Conn, closingRefusal) // without it, the sender reports an unknown outcome
	}
	return c.Conn.Close()
}

// CloseWrite closes the sending side of the connection.
func (c *peerConn) CloseWrite() error { return closeWrite(c.Conn) }
