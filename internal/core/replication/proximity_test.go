package replication

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/walstream/pull"
)

func TestSourcesAreOrderedByDelay(t *testing.T) {
	type delays = map[string]time.Duration // in milliseconds; a node without a delay refuses connections
	for name, tt := range map[string]struct {
		delays delays
		want   string
	}{
		"one network":            {delays{"a": 2, "b": 1, "p": 1}, "b a p"},
		"a neighbor in a region": {delays{"a": 160, "b": 1, "p": 150}, "b a p"},
		"beside the primary":     {delays{"a": 160, "b": 80, "p": 1}, "p b a"},
		"unreachable":            {delays{"b": 60000, "p": 100}, "p a b"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var dials atomic.Int32
			p := &proximity{dial: func(node string) pull.Dialer {
				return func(ctx context.Context) (net.Conn, error) {
					dials.Add(1)
					if tt.delays[node] == 0 {
						return nil, errors.New("refused")
					}
					select {
					case <-ctx.Done():
						return nil, ctx.Err()
					case <-time.After(tt.delays[node] * time.Millisecond):
					}
					conn, _ := net.Pipe()
					return conn, nil
				}
			}}
			start := time.Now()
			for range 100 { // one call for each database
				if got := strings.Join(p.order(t.Context(), []string{"a", "b"}, "p"), " "); got != tt.want {
					t.Fatalf("%s: %s, want %s", name, got, tt.want)
				}
			}
			if dials.Load() > 3*probeAttempts || time.Since(start) > time.Second {
				t.Errorf("%s: %d connections in %s", name, dials.Load(), time.Since(start))
			}
		})
	}
}
