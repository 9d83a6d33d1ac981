package proxy

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/listener"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stopDuring stops the follower's proxy while it serves the given requests. It returns the status of the first, or 0 if its
// connection was closed, and the duration of the stop.
func (s *virtualSite) stopDuring(limit time.Duration, lines ...string) (status int, took time.Duration) {
	p, ln := s.follower.proxy, listener.NewInbox()
	stop := background.Run(func(ctx context.Context) { _ = p.Run(ctx, ln) })
	statuses := make([]int, len(lines))
	for i, line := range lines {
		client, accepted := net.Pipe()
		defer client.Close()
		ln.Offer(accepted)
		_, err := io.WriteString(client, line+" HTTP/1.1\r\nHost: site\r\nContent-Length: 0\r\n\r\n")
		testenv.Must(s.t, err)
		go func() {
			if response, err := http.ReadResponse(bufio.NewReader(client), nil); err == nil {
				statuses[i] = response.StatusCode
				_, _ = io.Copy(io.Discard, response.Body)
			}
		}()
	}
	synctest.Wait()
	began := time.Now()
	p.StopBy(began.Add(limit))
	stop()
	synctest.Wait()
	return statuses[0], time.Since(began)
}

// waitsAsRequested is an application that responds after the duration in the path's last element.
func waitsAsRequested(_ http.ResponseWriter, r *http.Request) {
	d, _ := time.ParseDuration(r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:])
	backoff.Sleep(r.Context(), d)
}

func TestStoppingFollowerWaitsForForwardedWrites(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		line        string
		hold, limit time.Duration
		wantStatus  int
		wantAtMost  time.Duration
	}{
		"write":               {line: "POST /8s", limit: 20 * s, wantStatus: 200, wantAtMost: 9 * s},
		"idempotent write":    {line: "DELETE /8s", limit: 20 * s, wantStatus: 200, wantAtMost: 9 * s},
		"always-primary path": {line: "GET /primary/8s", limit: 20 * s, wantStatus: 200, wantAtMost: 9 * s},
		"no hold":             {line: "POST /8s", hold: -1, limit: 20 * s, wantStatus: 200, wantAtMost: 9 * s},
		"long hold":           {line: "POST /16s", hold: 60 * s, limit: 20 * s, wantStatus: 200, wantAtMost: 17 * s},
		"hung write":          {line: "POST /1h", limit: 20 * s, wantAtMost: 12 * s},
		"deadline":            {line: "POST /1h", hold: 60 * s, limit: 20 * s, wantAtMost: 20 * s},
		"late in a shutdown":  {line: "POST /8s", limit: 5 * s, wantAtMost: 5 * s},
		"long poll":           {line: "GET /1h", limit: 20 * s, wantAtMost: shutdownTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			site := newVirtualSite(t, Rules{Hold: c.hold, AlwaysPrimary: []string{"/primary/*"}}, waitsAsRequested)
			if status, took := site.stopDuring(c.limit, c.line); status != c.wantStatus || took > c.wantAtMost {
				t.Errorf("%s: status %d, and the stop took %s; want %d within %s", name, status, took, c.wantStatus, c.wantAtMost)
			}
			if got := site.follower.proxy.forwardedWrites.Load(); got != 0 {
				t.Errorf("%s: %d writes still count", name, got)
			}
		})
	}
}

func TestStoppingFollowerDoesNotWaitForAnUnlistedLongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newVirtualSite(t, Rules{ReplicaPaths: []string{"/"}}, waitsAsRequested)
		if _, took := site.stopDuring(time.Minute, "GET /1h"); took > shutdownTimeout {
			t.Errorf("the stop took %s, want at most %s", took, shutdownTimeout)
		}
	})
}

func TestStoppingFollowerDoesNotWaitForASubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newVirtualSite(t, Rules{AlwaysPrimary: []string{"*"}}, nil)
		site.follower.proxy.remote.Transport = eventSource{}
		if status, took := site.stopDuring(time.Minute, "GET /"); status != http.StatusOK || took > shutdownTimeout {
			t.Errorf("status %d, and the stop took %s", status, took)
		}
	})
}

// eventSource responds with an event stream that lasts as long as its request.
type eventSource struct{}

func (eventSource) RoundTrip(r *http.Request) (*http.Response, error) {
	events, source := io.Pipe()
	context.AfterFunc(r.Context(), func() { source.Close() })
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"text/event-stream"}},
		ContentLength: -1, Body: events, Request: r}, nil
}

func TestHeldPostGetsAResponseBeforeTheDeadlineOfAShutdown(t *testing.T) {
	for _, limit := range []time.Duration{0, 6 * time.Second, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			site := newVirtualSite(t, Rules{Hold: time.Minute}, readsBody)
			site.elect("")
			status, took := site.stopDuring(limit, "POST /", "GET /")
			if status != http.StatusServiceUnavailable || took > max(limit, shutdownTimeout) {
				t.Errorf("with a limit of %s: status %d, and the stop took %s", limit, status, took)
			}
		})
	}
}
