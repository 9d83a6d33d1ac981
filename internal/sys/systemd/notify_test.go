package systemd

import (
	"net"
	"path/filepath"
	"testing"
	"time"
)

func TestExtendTimeout(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	if Notifier("").ExtendTimeout(time.Second) || Notifier(path).ExtendTimeout(time.Second) {
		t.Error("extended without a socket")
	}
	socket, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if !Notifier(path).ExtendTimeout(30 * time.Second) {
		t.Fatal("not sent")
	}
	b := make([]byte, 100)
	if n, _, err := socket.ReadFrom(b); string(b[:n]) != "EXTEND_TIMEOUT_USEC=30000000" {
		t.Errorf("received %q, %v", b[:n], err)
	}
}
