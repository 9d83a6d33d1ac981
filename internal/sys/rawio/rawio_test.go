package rawio

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pair returns both ends of a TCP connection. The first end has been passed through [Wrap].
func pair(t *testing.T) (wrapped net.Conn, plain *net.TCPConn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if plain, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { plain.Close() })
	if wrapped, err = Listener(ln).Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wrapped.Close() })
	return wrapped, plain
}

// Data that is sent through a wrapped connection and echoed back arrives intact. The data exceeds the socket
// buffers, so reads and writes may have to wait, and writes may be partial.
func TestEcho(t *testing.T) {
	wrapped, plain := pair(t)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	go func() {
		_, _ = io.Copy(plain, plain)
		_ = plain.CloseWrite()
	}()
	go func() {
		for rest, size := sent, 1; len(rest) > 0; size = size*7%100_003 + 1 {
			n, err := wrapped.Write(rest[:min(size, len(rest))])
			if err != nil || n != min(size, len(rest)) {
				t.Errorf("Write of %d bytes = %d, %v", size, n, err)
				break
			}
			rest = rest[n:]
		}
		_ = wrapped.(interface{ CloseWrite() error }).CloseWrite()
	}()
	if got, err := io.ReadAll(wrapped); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("read %d bytes that differ from the %d sent, error %v", len(got), len(sent), err)
	}
}

func wantOpError(t *testing.T, err error, op string, cause error) {
	t.Helper()
	if e, ok := err.(*net.OpError); !ok || e.Op != op || cause != nil && !errors.Is(err, cause) {
		t.Errorf("error = %v, want a net.OpError for %s with cause %v", err, op, cause)
	}
}

func TestWriteDeadlineReportsBytesWritten(t *testing.T) {
	wrapped, plain := pair(t)
	_ = wrapped.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	var written int64
	for buf := make([]byte, 50_001); ; {
		n, err := wrapped.Write(buf)
		if written += int64(n); err != nil {
			wantOpError(t, err, "write", os.ErrDeadlineExceeded)
			break
		}
	}
	wrapped.Close()
	if got, err := io.Copy(io.Discard, plain); got != written || err != nil {
		t.Errorf("received %d bytes, error %v; Write reported %d", got, err, written)
	}
}

func TestInterruptedRead(t *testing.T) {
	wrapped, _ := pair(t)
	time.AfterFunc(time.Millisecond, func() { _ = wrapped.SetReadDeadline(time.Unix(1, 0)) })
	_, err := wrapped.Read(make([]byte, 1))
	wantOpError(t, err, "read", os.ErrDeadlineExceeded)

	_ = wrapped.SetReadDeadline(time.Time{})
	time.AfterFunc(time.Millisecond, func() { wrapped.Close() })
	_, err = wrapped.Read(make([]byte, 1))
	wantOpError(t, err, "read", net.ErrClosed)
}

func TestReset(t *testing.T) {
	wrapped, plain := pair(t)
	_ = plain.SetLinger(0)
	plain.Close()
	_, err := wrapped.Read(make([]byte, 1))
	wantOpError(t, err, "read", nil)
	_, err = wrapped.Write([]byte{1})
	wantOpError(t, err, "write", nil)
}
