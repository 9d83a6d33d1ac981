// Package listenertest checks that a server limits its connections with listener.LimitConns.
package listenertest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// timeout is the deadline for each connection that CheckLimit opens. It must be shorter than the tested
// server's own idle timeout. Otherwise a connection that was closed for being idle would look as if it had hit
// the connection limit.
const timeout = 8 * time.Second

// CheckLimit opens 3*maxConns idle connections to the plain HTTP server at address. It fails the test
// unless the server keeps only the newest maxConns and responds to GET path with 200 on each. No other
// client may be connected.
func CheckLimit(t *testing.T, address, path string, maxConns int) {
	t.Helper()
	conns := make([]net.Conn, 3*maxConns)
	for i := range conns {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(timeout))
		conns[i] = conn
	}
	older := len(conns) - maxConns
	for i, conn := range conns[:older] {
		if n, err := io.Copy(io.Discard, conn); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("connection %d of %d is still there: %d bytes, %v", i+1, len(conns), n, err)
		}
	}
	for i, conn := range conns[older:] {
		_, _ = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", path)
		if answer, err := io.ReadAll(conn); !strings.HasPrefix(string(answer), "HTTP/1.1 200 ") {
			t.Errorf("connection %d of %d got the answer %.80q, %v", older+i+1, len(conns), answer, err)
		}
	}
}
