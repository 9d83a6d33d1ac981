package proxy

import (
	"net"

	"golang.org/x/sys/unix"
)

// skipTimeWait makes Close free conn's local port as soon as the server has acknowledged the end of the stream. The
// port would otherwise stay in TIME_WAIT for a minute, and about 470 connections per second would exhaust all ports.
// Unlike with SO_LINGER, the server reads an orderly end before the reset, so it has no error to log.
func skipTimeWait(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil { // the connection also works without the option
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_LINGER2, -1) })
	}
}
