package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/internal/sys/background"
)

// laggingPair returns a primary whose quorum is behind for the given time and then stalls, and a follower's proxy.
func laggingPair(t *testing.T, rules Rules, behindFor time.Duration) (primary *fakeNode, follower *Proxy) {
	w, logger, began := &fakeCluster{t: t, primary: "n1", epoch: 1}, slog.New(slog.DiscardHandler), time.Now()
	primary = &fakeNode{w: w, name: "n1"}
	supervisor := primary.supervisor()
	supervisor.CheckConfirmable = func(heldSince time.Time) error {
		if waited := time.Since(began); waited >= behindFor {
			return errors.New("stalled")
		} else if waited > time.Second && heldSince.Sub(began).Abs() > time.Millisecond {
			t.Errorf("the write is held since %v, want %v", heldSince, began)
		}
		return ErrQuorumBehind
	}
	primary.proxy = New(Config{Cluster: primary, Supervisor: supervisor, Rules: rules, Logger: logger, MaxHeld: 2})
	primary.peers, w.nodes = NewPeers([]*Proxy{primary.proxy}, logger), []*fakeNode{primary}
	t.Cleanup(background.Run(func(ctx context.Context) { _ = primary.peers.Run(ctx) }))
	follower = New(Config{Cluster: &fakeNode{w: w, name: "n2"}, Rules: rules, Logger: logger, MaxHeld: 2})
	t.Cleanup(follower.CloseIdle)
	return primary, follower
}

// wantRefused sends a write, and checks that it gets status 503 after about the given time.
func wantRefused(t *testing.T, h http.Handler, r *http.Request, want time.Duration) {
	response, began := httptest.NewRecorder(), time.Now()
	h.ServeHTTP(response, r)
	if held := time.Since(began); response.Code != http.StatusServiceUnavailable || held > want || held < want-time.Second {
		t.Errorf("status %d after %v, want 503 after %v", response.Code, held, want)
	}
}

func TestWriteIsHeldWhileAQuorumIsBehind(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ hold, behindFor, restartsAfter, want time.Duration }{
		"long transfer":        {behindFor: time.Hour, want: time.Minute},
		"short explicit hold":  {hold: s, behindFor: time.Hour, want: time.Minute},
		"no hold":              {hold: -1, behindFor: time.Hour, want: time.Minute},
		"long explicit hold":   {hold: 90 * s, behindFor: time.Hour, want: 90 * s},
		"transfer that stalls": {behindFor: 20 * s, want: 30 * s},
		"restart afterward":    {behindFor: time.Hour, restartsAfter: 45 * s, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary, follower := laggingPair(t, Rules{Hold: c.hold}, c.behindFor)
				if c.restartsAfter > 0 {
					time.AfterFunc(c.restartsAfter, func() { primary.enter(lifecycle.Starting) })
				}
				var clients sync.WaitGroup
				for _, p := range []*Proxy{primary.proxy, follower} {
					for range 2 * p.cfg.MaxHeld {
						clients.Go(func() { wantRefused(t, p, incoming("POST", "/", strings.NewReader("body")), c.want) })
					}
				}
				clients.Wait()
				if held := follower.held.Load() + follower.heldForQuorum.Load(); held != 0 {
					t.Errorf("%d requests still count", held)
				}
			})
		})
	}
}

func TestPrimaryHoldsAWriteThatItsSenderCannot(t *testing.T) {
	for name, c := range map[string]struct {
		header http.Header
		want   time.Duration
	}{
		"buffered":    {http.Header{headerHeld: {"0"}}, 0},
		"unbuffered":  {http.Header{headerHeld: {"0"}, headerUnbuffered: {"1"}}, time.Minute},
		"held before": {http.Header{headerHeld: {"25000"}, headerUnbuffered: {"1"}}, 35 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary, _ := laggingPair(t, Rules{}, time.Hour)
				r := incoming("POST", "/", nil)
				r.Header = c.header
				r.Header.Set(headerNumber, "0")
				wantRefused(t, primary.peers, r, c.want)
			})
		})
	}
}

func TestOnlySyncedWritesAreHeldForAQuorum(t *testing.T) {
	for _, noSync := range []bool{false, true} {
		w := newFakeCluster(t, Rules{Hold: time.Millisecond, NoSync: noSync, AlwaysPrimary: []string{"/admin"}}, counter)
		w.node("n1").proxy.cfg.Supervisor.CheckConfirmable = func(time.Time) error { return errors.New("stalled") }
		w.client().do("n1", "GET", "/", "").want(t, 200, "n1 reads")
		w.client().do("n2", "GET", "/admin", "").want(t, 200, "n1 reads")
		if write := w.client().do("n2", "POST", "/", ""); noSync {
			write.want(t, 200, "n1 wrote")
		} else if write.want(t, 503, "lsnode: no application"); w.node("n1").requests() != 2 {
			t.Error("the application received the write")
		}
	}
}
