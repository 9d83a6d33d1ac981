package proxy

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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
		p := New(Config{Cluster: c, Rules: Rules{Hold: hold}, Logger: slog.New(slog.DiscardHandler)})
		var clients sync.WaitGroup
		defer clients.Wait()
		for range requests {
			clients.Go(func() {
				response, began := httptest.NewRecorder(), time.Now()
				p.ServeHTTP(response, httptest.NewRequest("POST", "/", nil))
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
