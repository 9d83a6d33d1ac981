package proxy

import (
	"net"
	"sync"
	"sync/atomic"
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

// countedConn counts the calls of Close.
type countedConn struct {
	net.Conn
	closed *atomic.Int64
}

func (c countedConn) Close() error {
	c.closed.Add(1)
	return nil
}

// A relay in front of the application loses a port for a minute with each connection.
func TestBusyPoolReplacesAbout200ConnectionsPerSecond(t *testing.T) {
	for name, tt := range map[string]struct{ busy, idle time.Duration }{
		"pauses between requests": {busy: time.Millisecond, idle: 2 * appIdleTimeout},
		"slow requests":           {busy: appConnLifetime},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := &New(Config{}).appTransport.idle
				var opened, closed atomic.Int64
				var clients sync.WaitGroup
				for range 60 {
					clients.Go(func() {
						for began := time.Now(); time.Since(began) < 2*time.Second; time.Sleep(tt.idle) {
							c := pool.pop("host")
							if c == nil {
								opened.Add(1)
								c = newUpstreamConn(countedConn{closed: &closed}, "host")
							}
							time.Sleep(tt.busy)
							pool.put(c)
						}
					})
				}
				clients.Wait()
				if got := closed.Load(); got < 400 || got > 500 {
					t.Errorf("%d connections were closed in 2 s, want 400 and one burst", got)
				}
				time.Sleep(maxIdleConns * appCloseInterval)
				if left := opened.Load() - closed.Load(); left != 0 {
					t.Errorf("%d connections stay open after the load, want none", left)
				}
			})
		})
	}
}
