package proxy

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
)

// openingPrimary returns a primary that accepts no writes, and that makes progress for the given time.
func openingPrimary(t *testing.T, rules Rules, progress time.Duration) *fakeNode {
	w, began := &fakeCluster{t: t, primary: "n1"}, time.Now()
	n, logger := &fakeNode{w: w, name: "n1"}, slog.New(slog.DiscardHandler)
	supervisor := n.supervisor()
	supervisor.Opening = func() bool { return time.Since(began) < progress }
	n.proxy = New(Config{Cluster: n, Supervisor: supervisor, Rules: rules, Logger: logger})
	n.peers, w.nodes = NewPeers([]*Proxy{n.proxy}, logger), []*fakeNode{n}
	return n
}

func TestOpeningExtendsTheHold(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		hold, progress, hookFrom, want time.Duration
	}{
		"long opening":         {progress: time.Minute, want: 30 * s},
		"explicit hold":        {hold: 10 * s, progress: time.Minute, want: 10 * s},
		"late stall":           {progress: 15 * s, want: 15*s + restartRecheck},
		"early stall":          {progress: s, want: 10 * s},
		"hook after opening":   {progress: 15 * s, hookFrom: 15 * s, want: 30 * s},
		"hook without opening": {hookFrom: s, want: 10 * s},
	} {
		for _, receiver := range []string{"n1", "n2"} {
			synctest.Test(t, func(t *testing.T) {
				primary := openingPrimary(t, Rules{Hold: c.hold}, c.progress)
				defer background.Run(func(ctx context.Context) { _ = primary.peers.Run(ctx) })()
				p := primary.proxy
				if c.hookFrom > 0 {
					p.cfg.Supervisor.HookPending = func(uint64) bool { return true }
					time.AfterFunc(c.hookFrom, func() {
						primary.w.mu.Lock()
						defer primary.w.mu.Unlock()
						primary.w.epoch = 1
					})
				}
				if receiver != primary.name {
					p = New(Config{Cluster: &fakeNode{w: primary.w, name: receiver}, Rules: Rules{Hold: c.hold}, Logger: p.cfg.Logger})
				}
				defer p.CloseIdle()
				response, began := httptest.NewRecorder(), time.Now()
				p.ServeHTTP(response, incoming("POST", "/", strings.NewReader("body")))
				if held := time.Since(began); (held - c.want).Abs() > maxRetryInterval {
					t.Errorf("%s at %s: status %d after %v, want a response after %v", name, receiver, response.Code, held, c.want)
				}
			})
		}
	}
}
