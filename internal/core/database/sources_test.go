package database

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream/pull"
)

func TestChooseSource(t *testing.T) {
	type rates = map[string]float64
	for name, tt := range map[string]struct {
		nodes string
		rates rates
		want  string
	}{
		"the nearest first":        {"a b p", nil, "a"},
		"fast":                     {"a b p", rates{"a": 50e6}, "a"},
		"slow":                     {"a b p", rates{"a": 1e5}, "b"},
		"the primary is tried":     {"a b c d p", rates{"a": 1e5, "b": 1e5, "c": 1e5}, "p"},
		"the own link limits":      {"a b c d p", rates{"a": 1e5, "b": 1.2e5, "c": 1e5, "p": 1.5e5}, "a"},
		"much faster than nearest": {"a b p", rates{"a": 1e5, "b": 4e6, "p": 5e6}, "b"},
		"nothing arrives":          {"a p", rates{"a": 0, "p": 0}, "a"},
	} {
		if got := chooseSource(strings.Fields(tt.nodes), "p", tt.rates); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

// Many small databases add up to a measurement, and the pauses between them do not count.
func TestSourceIsMeasuredAcrossDatabases(t *testing.T) {
	var m sourceMeter
	for i := range 4 {
		m.record("a", 1, 0, atMillis(i*10000))
		m.record("a", -1, 1000, atMillis(i*10000+500))
	}
	if m.rates["a"] != 2000 {
		t.Errorf("rates %v, want 2000 bytes per second", m.rates)
	}
}

// shortReads limits the size of each read, so that a single read cannot return the whole database.
type shortReads struct{ net.Conn }

func (c shortReads) Read(b []byte) (int, error) { return c.Conn.Read(b[:min(len(b), 4096)]) }

// A copy from a source that stalls continues at the next source, and keeps the pages received so far.
func TestCopyLeavesASlowSource(t *testing.T) {
	t.Parallel()
	p := newHotPair(t)
	p.s = newTestNode(t)
	var slow atomic.Int64
	f := p.follower(false)
	fast := f.Upstream.Dial("n2")
	f.Upstream.Sources = func() []string { return []string{"slow", "n2"} }
	f.Upstream.Dial = func(node string) pull.Dialer {
		if node == "n2" {
			return fast
		}
		return func(ctx context.Context) (net.Conn, error) {
			conn, err := p.primary.dial()(ctx)
			closed, cancel := context.WithCancel(t.Context())
			return &cancelingConn{cancel: cancel, Conn: &watchedConn{Conn: shortReads{conn}, onRead: func(n int) {
				if slow.Add(int64(n)) > hotSize/3 {
					select {
					case <-closed.Done():
						conn.Close() // the follower's Close wakes this reader first, which could then read the rest
					case <-time.After(time.Minute):
					}
				}
			}}}, err
		}
	}
	f.Upstream.meter.record("slow", 1, 0, time.Now().Add(-rateWindow*3/4)) // shortens the test
	f.Upstream.meter.record("slow", -1, 0, time.Now())
	p.run(f)
	p.converge(hotSize * 3 / 2)
	if p.pulled.Load() < hotSize/4 {
		t.Errorf("only %d bytes came from the fast source", p.pulled.Load())
	}
}
