package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
)

// dialApplication connects to an application that responds to one request, with delays before the header and the body.
func dialApplication(header, body time.Duration) net.Conn {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		_, _ = server.Read(make([]byte, 4096)) // the proxy reports errors
		time.Sleep(header)
		_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nbegin")
		time.Sleep(body)
	}()
	return client
}

func TestHeldWritesTakeTurnsWhileAPrimaryOpensManyDatabases(t *testing.T) {
	const s, writes = time.Second, 100
	for name, c := range map[string]struct {
		hold, progress   time.Duration
		wantStatus       int
		earliest, latest time.Duration
		header, body     time.Duration // the application's delays
	}{
		"opened in time": {progress: 20 * s, wantStatus: 200, earliest: 20 * s, latest: 20*s + s/2},
		"slow handler":   {progress: 20 * s, header: 5 * s, wantStatus: 200, earliest: 25 * s, latest: 25*s + refusalLifetime},
		"stream":         {progress: 20 * s, body: 5 * s, wantStatus: 200, earliest: 25 * s, latest: 25*s + s/2},
		"last moment":    {hold: 15 * s, progress: 15*s - s/4, header: 5 * s, wantStatus: 200, earliest: 19 * s, latest: 20 * s},
		"too slow":       {progress: time.Minute, wantStatus: 503, earliest: 30 * s, latest: 30 * s},
		"explicit hold":  {hold: 10 * s, progress: time.Minute, wantStatus: 503, earliest: 10 * s, latest: 10 * s},
		"stall":          {progress: 15 * s, wantStatus: 503, earliest: 15 * s, latest: 15*s + 2*restartRecheck},
	} {
		synctest.Test(t, func(t *testing.T) {
			primary := openingPrimary(t, Rules{}, c.progress)
			primary.proxy.appTransport.dial = func(context.Context, string) (net.Conn, error) { return dialApplication(c.header, c.body), nil }
			var refusals atomic.Int64
			opening := primary.proxy.cfg.Supervisor.Opening
			primary.proxy.cfg.Supervisor.Opening = func() bool { refusals.Add(1); return opening() }
			defer background.Run(func(ctx context.Context) { _ = primary.peers.Run(ctx) })()
			if c.wantStatus == http.StatusOK {
				time.AfterFunc(c.progress, func() {
					primary.w.mu.Lock()
					defer primary.w.mu.Unlock()
					primary.w.epoch = 1
				})
			}
			p := New(Config{Cluster: &fakeNode{w: primary.w, name: "n2"}, Rules: Rules{Hold: c.hold}, Logger: primary.proxy.cfg.Logger,
				Supervisor: lifecycle.Supervisor{ManyDatabases: func() bool { return true }}})
			defer p.CloseIdle()
			var clients sync.WaitGroup
			for range writes {
				clients.Go(func() {
					response, began := httptest.NewRecorder(), time.Now()
					p.ServeHTTP(response, incoming("POST", "/", nil))
					if response.Code != c.wantStatus {
						t.Errorf("%s: status %d, want %d", name, response.Code, c.wantStatus)
					}
					if held := time.Since(began); held < c.earliest || held > c.latest {
						t.Errorf("%s: held for %v, want %v to %v", name, held, c.earliest, c.latest)
					}
				})
			}
			time.Sleep(9 * s)
			if got, want := refusals.Load(), int64(writes+10*s/turnInterval); got > want {
				t.Errorf("%s: %d attempts, want at most %d", name, got, want)
			}
			clients.Wait()
		})
	}
}

func TestHeldReadsTakeTheirOwnTurnsIfOnlyThePrimaryServes(t *testing.T) {
	const s, each = time.Second, 100
	synctest.Test(t, func(t *testing.T) {
		primary := openingPrimary(t, Rules{}, time.Minute) // it never accepts writes, but serves reads after 15 s
		primary.proxy.appTransport.dial = func(context.Context, string) (net.Conn, error) { return dialApplication(0, 0), nil }
		primary.enter(lifecycle.Starting)
		time.AfterFunc(15*s, func() { primary.enter(lifecycle.Serving) })
		var refusals atomic.Int64
		primary.proxy.cfg.Supervisor.Opening = func() bool { refusals.Add(1); return true }
		defer background.Run(func(ctx context.Context) { _ = primary.peers.Run(ctx) })()
		p := New(Config{Cluster: &fakeNode{w: primary.w, name: "n2"}, Logger: primary.proxy.cfg.Logger,
			Supervisor: lifecycle.Supervisor{PrimaryOnly: true, ManyDatabases: func() bool { return true }}})
		defer p.CloseIdle()
		var clients sync.WaitGroup
		defer clients.Wait()
		for range each {
			clients.Go(func() { p.ServeHTTP(httptest.NewRecorder(), incoming("POST", "/", nil)) })
			clients.Go(func() {
				response, began := httptest.NewRecorder(), time.Now()
				p.ServeHTTP(response, incoming("GET", "/", nil))
				if held := time.Since(began); response.Code != http.StatusOK || held > 15*s+s/2 {
					t.Errorf("a read has status %d after %v, want 200 once the primary serves it", response.Code, held)
				}
			})
		}
		time.Sleep(9 * s)
		if got, want := refusals.Load(), 2*int64(each+10*s/turnInterval); got > want {
			t.Errorf("%d attempts, want at most %d", got, want)
		}
	})
}
