package proxy

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A single-threaded server serves no other connection until the proxy closes the one that it keeps reusing.
func TestReuseExtendsOnlyConnectionsBetweenNodes(t *testing.T) {
	p := newFakeCluster(t, Rules{}, counter).node("n1").proxy
	synctest.Test(t, func(t *testing.T) {
		for u, want := range map[*upstream]time.Duration{
			p.appTransport:  appIdleTimeout,
			p.peerTransport: 3*appIdleTimeout + peerIdleTimeout,
		} {
			client, server := net.Pipe()
			c, opened := u.newConn(client, "host"), time.Now()
			go func() {
				for range 10 {
					time.Sleep(3 * appIdleTimeout / 10)
					u.idle.pop("host")
					u.idle.put(c)
				}
			}()
			_, _ = server.Read(make([]byte, 1)) // returns when the pool closes the connection
			if got := time.Since(opened); got != want {
				t.Errorf("the connection was closed after %s, want %s", got, want)
			}
			time.Sleep(3 * appIdleTimeout)
		}
	})
}
