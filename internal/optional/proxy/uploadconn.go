package proxy

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// writeErrorDelay is the longest that a failed write of an upload waits before it returns its error. The server
// may have rejected the upload early, and the delay gives the HTTP transport time to read that response.
const writeErrorDelay = time.Second

// uploadConn is a connection whose Write delays returning an error until Close is called or writeErrorDelay has
// passed.
//
// A server that rejects an upload often responds and closes the connection without reading the body. An
// [net/http.Transport] reports whichever it sees first, the response or the failed write. The delay gives the
// Transport time to read the response. If there is no response, the read fails too, and the Transport closes
// the connection.
type uploadConn struct {
	net.Conn
	closed     chan struct{}
	markClosed func()
}

func newUploadConn(conn net.Conn) *uploadConn {
	closed := make(chan struct{})
	return &uploadConn{Conn: conn, closed: closed, markClosed: sync.OnceFunc(func() { close(closed) })}
}

// Write implements [net.Conn].
func (c *uploadConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		select {
		case <-c.closed:
		case <-time.After(writeErrorDelay):
		}
	}
	return n, err
}

// An upload holds its copy buffer while it waits for the client, so only fewUploads get one of the usual size.
const (
	fewUploads      = 64
	smallCopyBuffer = 4 << 10
)

// uploads counts the calls of ReadFrom that are in progress in the process.
var uploads atomic.Int64

// ReadFrom implements [io.ReaderFrom], through which the Transport sends a body of known length.
func (c *uploadConn) ReadFrom(r io.Reader) (int64, error) {
	var buf []byte // nil selects the usual size
	defer uploads.Add(-1)
	if uploads.Add(1) > fewUploads {
		buf = make([]byte, smallCopyBuffer)
	}
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf)
}

// Close implements [net.Conn].
func (c *uploadConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}

// CloseWrite closes the sending side of the underlying connection, so that a half-close works on an upgraded
// connection such as a WebSocket.
func (c *uploadConn) CloseWrite() error { return closeWrite(c.Conn) }

// closeWrite closes the sending side of conn, if it supports that.
func closeWrite(conn net.Conn) error {
	if conn, ok := conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}
