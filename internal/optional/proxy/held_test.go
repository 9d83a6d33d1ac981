package proxy

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/listener"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// countedViews counts attempts, each of which starts with a view.
type countedViews struct {
	*fakeNode
	views atomic.Int64
}

func (c *countedViews) View() View {
	c.views.Add(1)
	return c.fakeNode.View()
}

func TestManyHeldRequestsWaitForNotification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests, hold = 200, 10 * time.Second
		w := &fakeCluster{t: t, changed: make(chan struct{})}
		c := &countedViews{fakeNode: &fakeNode{w: w, name: "n1"}}
		p := New(Config{Cluster: c, Supervisor: c.supervisor(), Rules: Rules{Hold: hold}, Logger: slog.New(slog.DiscardHandler)})
		var clients sync.WaitGroup
		defer clients.Wait()
		for range requests {
			clients.Go(func() {
				response, began := httptest.NewRecorder(), time.Now()
				p.ServeHTTP(response, incoming("POST", "/", nil))
				if held := time.Since(began); response.Code != http.StatusServiceUnavailable || held != hold {
					t.Errorf("status %d after %v", response.Code, held)
				}
			})
		}
		time.Sleep(hold / 2)
		if n := c.views.Load(); n > 20*requests {
			t.Errorf("%d attempts while nothing changed", n)
		}
		for name, notify := range map[string]func(){"an election": func() { w.elect("") }, "a delivery": p.delivered.Notify} {
			synctest.Wait()
			c.views.Store(0)
			notify()
			time.Sleep(2 * maxRetryInterval)
			if n := c.views.Load(); n < requests {
				t.Errorf("only %d attempts after %s", n, name)
			}
		}
	})
}

// A follower holds a write for longer while the primary reports that it is restarting its application.
func TestRestartExtendsTheHold(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		hold, failsAfter, want time.Duration
	}{
		"long restart":        {failsAfter: time.Minute, want: 30 * s},
		"explicit hold":       {hold: 10 * s, failsAfter: time.Minute, want: 10 * s},
		"failing application": {failsAfter: 15 * s, want: 15*s + restartRecheck},
		"early failure":       {failsAfter: s, want: 10 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, logger := &fakeCluster{t: t, primary: "n1", epoch: 1}, slog.New(slog.DiscardHandler)
			primary := &fakeNode{w: w, name: "n1", phase: lifecycle.Starting}
			primary.peers = NewPeers([]*Proxy{New(Config{Cluster: primary, Supervisor: primary.supervisor(), Logger: logger})}, logger)
			w.nodes = []*fakeNode{primary}
			ctx, stop := context.WithCancel(t.Context())
			var server sync.WaitGroup
			server.Go(func() { _ = primary.peers.Run(ctx) })
			defer server.Wait()
			defer stop()
			follower := &fakeNode{w: w, name: "n2"}
			p := New(Config{Cluster: follower, Supervisor: follower.supervisor(), Rules: Rules{Hold: c.hold}, Logger: logger})
			defer p.CloseIdle()
			defer time.AfterFunc(c.failsAfter, func() { primary.enter(lifecycle.Retrying) }).Stop()
			response, began := httptest.NewRecorder(), time.Now()
			p.ServeHTTP(response, incoming("POST", "/", strings.NewReader("body")))
			if held := time.Since(began); response.Code != http.StatusServiceUnavailable || (held-c.want).Abs() > maxRetryInterval {
				t.Errorf("%s: status %d after %v, want 503 after %v", name, response.Code, held, c.want)
			}
			if p.held.Load() != 0 {
				t.Errorf("%s: the request still counts", name)
			}
		})
	}
}

// A closed connection leaves open whether a POST has taken effect, whereas a load balancer repeats an idempotent request.
func TestStoppingProxyRespondsToAHeldPost(t *testing.T) {
	for method, wantResponse := range map[string]bool{"POST": true, "PATCH": true, "GET": false, "PUT": false} {
		synctest.Test(t, func(t *testing.T) {
			primary := openingPrimary(t, Rules{}, time.Minute)
			primary.enter(lifecycle.Starting)
			defer background.Run(func(ctx context.Context) { _ = primary.peers.Run(ctx) })()
			p := New(Config{Cluster: &fakeNode{w: primary.w, name: "n2"}, Logger: primary.proxy.cfg.Logger,
				Supervisor: lifecycle.Supervisor{PrimaryOnly: true}})
			ln := listener.NewInbox()
			stop := background.Run(func(ctx context.Context) { _ = p.Run(ctx, ln) })
			client, accepted := net.Pipe()
			defer client.Close()
			ln.Offer(accepted)
			_, err := io.WriteString(client, method+" / HTTP/1.1\r\nHost: site\r\nContent-Length: 0\r\n\r\n")
			testenv.Must(t, err)
			time.Sleep(time.Second)
			var stopping sync.WaitGroup
			defer stopping.Wait()
			stopping.Go(stop)

			response, err := http.ReadResponse(bufio.NewReader(client), nil)
			if wantResponse && (err != nil || response.StatusCode != http.StatusServiceUnavailable) {
				t.Errorf("%s: got %+v, %v; want status 503", method, response, err)
			}
			if !wantResponse && err == nil {
				t.Errorf("%s: status %d, want a closed connection", method, response.StatusCode)
			}
		})
	}
}

func TestHoldOutlastsTheBacklogAfterARestart(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		starts, accepts, want time.Duration
		wantStatus            int
	}{
		"long restart":  {starts: 15 * s, accepts: 20 * s, want: 20 * s, wantStatus: 200},
		"short restart": {starts: 7 * s, accepts: 12 * s, want: 12 * s, wantStatus: 200},
		"hung":          {starts: 15 * s, accepts: time.Minute, want: extendedHold, wantStatus: 503},
		"no restart":    {accepts: time.Minute, want: 10 * s, wantStatus: 503},
	} {
		synctest.Test(t, func(t *testing.T) {
			primary, began := openingPrimary(t, Rules{}, 0), time.Now()
			primary.w.epoch = 1
			if c.starts > 0 {
				primary.enter(lifecycle.Starting)
				time.AfterFunc(c.starts, func() { primary.enter(lifecycle.Serving) })
			}
			primary.proxy.appTransport.dial = func(ctx context.Context, _ string) (net.Conn, error) {
				if !backoff.Sleep(ctx, c.accepts-time.Since(began)) {
					return nil, ctx.Err()
				}
				return dialApplication(0, 0), nil
			}
			response := httptest.NewRecorder()
			primary.proxy.ServeHTTP(response, incoming("GET", "/", nil))
			if held := time.Since(began); response.Code != c.wantStatus || (held-c.want).Abs() > maxRetryInterval {
				t.Errorf("%s: status %d after %v, want %d after %v", name, response.Code, held, c.wantStatus, c.want)
			}
		})
	}
}
