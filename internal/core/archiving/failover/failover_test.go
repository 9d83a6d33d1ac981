package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/autohandover"
)

// stuckCluster is a cluster whose switchovers all fail.
type stuckCluster struct {
	state   state.State
	began   time.Time
	tried   []string // "NODE at MINUTE"
	joining []string // the members that do not vote yet
}

func (c *stuckCluster) State() *state.State      { return new(c.state) }
func (c *stuckCluster) IsVoter(node string) bool { return !slices.Contains(c.joining, node) }
func (c *stuckCluster) SoleVoter() bool          { return !c.IsVoter("b") && !c.IsVoter("c") }

// Successors prefers c to b, whatever their priorities.
func (c *stuckCluster) Successors(context.Context) []state.Node {
	return slices.DeleteFunc([]state.Node{c.state.Nodes["c"], c.state.Nodes["b"]}, func(n state.Node) bool { return n.ID == "" })
}

func (c *stuckCluster) FailOverArchive(_ context.Context, node string) error {
	c.tried = append(c.tried, fmt.Sprint(node, " at ", int(time.Since(c.began).Minutes())))
	return errors.New("a transaction is open")
}

func TestWatcherChoosesWhenAndWhereToMove(t *testing.T) {
	both := []string{"c at 0", "b at 0", "c at 5", "b at 10"}
	for name, c := range map[string]struct {
		change func(*Watcher, *state.State)
		want   []string
	}{
		"each host once in order, and then later": {func(*Watcher, *state.State) {}, both},
		"uploads progress":                        {change: func(w *Watcher, _ *state.State) { w.Stalled = func() bool { return false } }},
		"the own test passes": {change: func(w *Watcher, _ *state.State) {
			w.AccessError = func(context.Context) error { return nil }
		}},
		"failover is paused during the tests": {change: func(w *Watcher, s *state.State) {
			w.AccessError = func(context.Context) error { s.Paused = &state.Pause{}; return errors.New("denied") }
		}},
		"the term changes during the tests": {change: func(w *Watcher, s *state.State) {
			w.AccessError = func(context.Context) error { s.Primary.Epoch++; return errors.New("denied") }
		}},
		"a host is still joining": {func(w *Watcher, _ *state.State) {
			w.Cluster.(*stuckCluster).joining = []string{"c"}
		}, []string{"b at 0", "b at 5"}},
		"the primary is the only voter": {func(w *Watcher, _ *state.State) {
			w.Cluster.(*stuckCluster).joining = []string{"b", "c"}
		}, both},
		"there is no other host": {change: func(_ *Watcher, s *state.State) { clear(s.Nodes) }},
		"a migration runs":       {change: func(_ *Watcher, s *state.State) { s.Tasks = []state.Task{{ID: "migrate", Epoch: 1}} }},
		"the preferred host hangs": {func(w *Watcher, _ *state.State) {
			w.TestHost = func(ctx context.Context, node string) error {
				if node == "c" {
					<-ctx.Done()
				}
				return ctx.Err()
			}
		}, []string{"b at 0"}},
		"earlier primaries have tried the hosts": {func(_ *Watcher, s *state.State) {
			s.Failovers = []state.Failover{{Was: "b", Node: "c", Cause: state.CauseArchive, Promoted: time.Now()}}
		}, []string{"c at 5", "b at 10"}},
		"an ordinary switchover is no attempt": {func(_ *Watcher, s *state.State) {
			s.Failovers = []state.Failover{{Was: "b", Node: "c", Cause: state.CauseSwitchover, Promoted: time.Now()}}
		}, both},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := &stuckCluster{began: time.Now(), state: state.State{Primary: state.Primary{Node: "a", Epoch: 1},
					Nodes: map[string]state.Node{"a": {ID: "a"}, "b": {ID: "b", Priority: 1}, "c": {ID: "c"}}}}
				w := &Watcher{Cluster: cluster, Logger: slog.New(slog.DiscardHandler), Stalled: func() bool { return true },
					Facts: func() autohandover.Facts {
						return autohandover.Facts{State: cluster.State(), Epoch: cluster.state.Primary.Epoch, SoleVoter: cluster.SoleVoter()}
					},
					TestHost:    func(context.Context, string) error { return nil },
					AccessError: func(context.Context) error { return errors.New("denied") }}
				c.change(w, &cluster.state)
				ctx, cancel := context.WithTimeout(t.Context(), 14*time.Minute)
				defer cancel()
				w.Run(ctx)
				if !slices.Equal(cluster.tried, c.want) {
					t.Errorf("switchovers = %q, want %q", cluster.tried, c.want)
				}
			})
		})
	}
}

func TestHostsAreTestedOnlyDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		rounds := map[int]int{} // by minute
		minute := func() int { return int(time.Since(began).Minutes()) }
		cluster := &stuckCluster{state: state.State{Primary: state.Primary{Epoch: 1}, Nodes: map[string]state.Node{"b": {ID: "b"}}}}
		w := &Watcher{Cluster: cluster, Logger: slog.New(slog.DiscardHandler),
			Facts:    func() autohandover.Facts { return autohandover.Facts{State: cluster.State(), Epoch: 1} },
			Stalled:  func() bool { return minute() != 1 },
			TestHost: func(context.Context, string) error { rounds[minute()]++; return errors.New("denied") }}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		w.Run(ctx)
		if want := map[int]int{0: 4, 2: 4}; !maps.Equal(rounds, want) {
			t.Errorf("rounds of tests by minute = %v, want %v", rounds, want)
		}
	})
}

func TestWaitDoublesWithEachAttempt(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		ages []time.Duration
		want time.Duration
	}{
		"one":                {[]time.Duration{time.Minute}, 4 * time.Minute},
		"three":              {[]time.Duration{time.Hour, time.Minute, time.Hour}, 19 * time.Minute},
		"many":               {make([]time.Duration, 64), 2 * time.Hour},
		"yesterday's expire": {[]time.Duration{25 * time.Hour, time.Minute}, 4 * time.Minute},
		"a wrong clock":      {[]time.Duration{-1000 * time.Hour}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			attempts := []attempt{{"other", now}}
			for _, age := range c.ages {
				attempts = append(attempts, attempt{"a", now.Add(-age)})
			}
			if got := waitFor("a", attempts, now); got != c.want {
				t.Errorf("waitFor() = %v, want %v", got, c.want)
			}
		})
	}
}
