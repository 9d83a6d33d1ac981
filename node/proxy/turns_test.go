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

	"github.com/lsnode/lsnode/node/internal/host/background"
	"github.com/lsnode/lsnode/node/internal/lifecycle"
)

// dialFastApplication connects to an application that responds to one request.
func dialFastApplication(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		_, _ = server.Read(make([]byte, 4096)) // the proxy reports errors
		_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
	}()
	return client, nil
}

func TestHeldWritesTakeTurnsWhileAPrimaryOpensManyDatabases(t *testing.T) {
	const s, writes = time.Second, 100
	for name, c := range map[string]struct {
		hold, progress   time.Duration
		wantStatus       int
		earliest, latest time.Duration
	}{
		"opened in time":     {0, 20 * s, http.StatusOK, 20 * s, 21 * s},
		"end of a long hold": {15 * s, 14 * s, http.StatusOK, 14 * s, 15 * s},
		"too slow":           {0, time.Minute, http.StatusServiceUnavailable, 30 * s, 30 * s},
		"explicit hold":      {10 * s, time.Minute, http.StatusServiceUnavailable, 10 * s, 10 * s},
		"stall":              {0, 15 * s, http.StatusServiceUnavailable, 15 * s, 15*s + 2*restartRecheck},
	} {
		synctest.Test(t, func(t *testing.T) {
			primary := openingPrimary(t, Rules{}, c.progress)
			primary.proxy.appTransport.dial = dialFastApplication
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
					p.ServeHTTP(response, httptest.NewRequest("POST", "/", nil))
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
