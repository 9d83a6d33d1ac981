package proxy

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// An application's server may serve no other connection while the proxy keeps one open.
func TestPoolClosesConnectionsToTheApplicationEarly(t *testing.T) {
	for name, tt := range map[string]struct {
		toPeer          bool
		reusedFor, want time.Duration
	}{
		"idle":            {want: 2 * time.Millisecond},
		"reused briefly":  {reusedFor: 10 * time.Millisecond, want: 12 * time.Millisecond},
		"reused steadily": {reusedFor: time.Second, want: 100 * time.Millisecond},
		"to another node": {toPeer: true, reusedFor: time.Second, want: time.Second + peerIdleTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := New(Config{})
				pool := &p.appTransport.idle
				if tt.toPeer {
					pool = &p.peerTransport.idle
				}
				client, server := net.Pipe()
				c := newUpstreamConn(client, "host")
				closedAfter := make(chan time.Duration, 1)
				go func() {
					_, _ = server.Read(make([]byte, 1)) // returns when the pool closes the connection
					closedAfter <- time.Since(c.opened)
				}()
				pool.put(c)
				for time.Since(c.opened) < tt.reusedFor && pool.pop("host") != nil {
					time.Sleep(time.Millisecond)
					pool.put(c)
				}
				if got := <-closedAfter; got != tt.want {
					t.Errorf("the connection was closed after %s, want %s", got, tt.want)
				}
			})
		})
	}
}

func TestConnectionThatExpiresInThePoolIsNotReused(t *testing.T) {
	for name, expire := range map[string]func(*upstreamConn){
		"too old":           func(c *upstreamConn) { c.opened = c.opened.Add(-time.Hour) },
		"idle for too long": func(c *upstreamConn) { c.idleSince = c.idleSince.Add(-time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			u, dials, _ := scriptedServer(t, func(int) (string, bool) { return "HTTP/1.1 204 No Content\r\n\r\n", false })
			u.idle.lifetime = time.Hour
			fetch(t, u, "GET")
			expire(u.idle.conns[0])
			fetch(t, u, "GET")
			if got := dials.Load(); got != 2 {
				t.Errorf("two reads used %d connections, want 2", got)
			}
		})
	}
}
