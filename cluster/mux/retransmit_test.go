package mux

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The virtual network shows the effect of linear timeouts. This test shows that the kernel accepts the options.
func TestPeerTimeoutEnablesLinearTimeouts(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	tcp, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	if err := (&Conn{tcp: tcp}).SetPeerTimeout(time.Second); err != nil {
		t.Fatal(err)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var linear int
	var congestion string
	err = raw.Control(func(fd uintptr) { // an error leaves the zero value
		linear, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS)
		congestion, _ = unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
	})
	if err != nil || linear != 1 || congestion != "reno" {
		t.Errorf("linear timeouts: %d, congestion control: %q, error: %v", linear, congestion, err)
	}
}
