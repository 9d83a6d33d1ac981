//go:build linux

package rawio

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxRaw is the largest buffer for a raw system call. The goroutine cannot be preempted during such a call, so
// larger transfers are left to package net.
const maxRaw = 64 << 10

// socket is the part of [net.TCPConn] and [net.UnixConn] that a wrapped connection retains.
type socket interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
}

// conn is a stream socket that reads and writes buffers of up to maxRaw bytes with raw system calls, which
// bypass the Go scheduler.
type conn struct {
	socket
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the state of the read or write in progress. Storing it in the connection avoids allocating a
// closure for each call.
type transfer struct {
	mu sync.Mutex // held for a whole Read or Write that uses raw system calls; guards buf, n and errno
	// try is the callback for [syscall.RawConn] that attempts the system call. It is set once, to this struct's
	// receive method for reads or its send method for writes.
	try   func(fd uintptr) bool
	buf   []byte
	n     int // bytes transferred
	errno syscall.Errno
}

// Wrap returns a connection that makes small reads and writes cheaper by bypassing the Go scheduler.
//
// If c is not a socket, Wrap returns it unchanged. A socket must be a TCP or Unix stream socket.
func Wrap(c net.Conn) net.Conn {
	s, ok := c.(socket)
	if !ok {
		return c
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{socket: s, raw: raw}
	w.in.try, w.out.try = w.in.receive, w.out.send
	return w
}

// NetConn returns the wrapped connection.
func (c *conn) NetConn() net.Conn { return c.socket }

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRaw {
		return c.socket.Read(p)
	}
	t := &c.in
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.n, t.errno = p, 0, 0
	err := c.raw.Read(t.try)
	t.buf = nil
	switch {
	case err != nil || t.errno != 0:
		return 0, c.opError("read", err, t.errno)
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRaw {
		return c.socket.Write(p)
	}
	t := &c.out
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.n, t.errno = p, 0, 0
	err := c.raw.Write(t.try)
	t.buf = nil
	if err != nil || t.errno != 0 {
		return t.n, c.opError("write", err, t.errno)
	}
	return t.n, nil
}

// receive reads once into t.buf. It returns false if the caller must wait until the socket is readable.
func (t *transfer) receive(fd uintptr) (done bool) {
	for {
		n, errno := sysReceive(fd, t.buf)
		if errno == 0 {
			t.n = n
			return true
		}
		if errno != unix.EINTR {
			return t.fail(errno)
		}
	}
}

// send writes the rest of t.buf. It returns false if the caller must wait until the socket is writable.
func (t *transfer) send(fd uintptr) (done bool) {
	for t.n < len(t.buf) {
		n, errno := sysSend(fd, t.buf[t.n:])
		if errno == 0 {
			t.n += n
		} else if errno != unix.EINTR {
			return t.fail(errno)
		}
	}
	return true
}

// fail records errno and returns true, unless errno only means that the socket is not ready.
func (t *transfer) fail(errno syscall.Errno) (done bool) {
	if errno == unix.EAGAIN {
		return false
	}
	t.errno = errno
	return true
}

// opError returns the error that package net would return, because net/http and others inspect it. pollErr is
// the error of the [syscall.RawConn], such as an expired deadline. If it is nil, errno is the cause.
func (c *conn) opError(op string, pollErr error, errno syscall.Errno) error {
	if e, ok := pollErr.(*net.OpError); ok {
		e.Op = op // report "read" or "write" instead of "raw-read" or "raw-write"
		return e
	}
	if pollErr != nil {
		return pollErr
	}
	local := c.LocalAddr()
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}
