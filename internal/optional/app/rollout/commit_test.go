package rollout

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func (*fakeCluster) AwaitCommit(context.Context, string, Commit) error {
	return errors.New("the rollout has named no commit")
}

// laggingCluster is a cluster in which one host's replica shows a commit only after a delay.
type laggingCluster struct {
	Cluster
	host  string
	delay time.Duration
}

func (c laggingCluster) AwaitCommit(ctx context.Context, node string, commit Commit) error {
	if node != c.host {
		return nil
	}
	select {
	case <-time.After(c.delay):
		return nil
	case <-time.After(commit.Timeout):
		return errors.New("timed out")
	case <-ctx.Done():
		return ctx.Err()
	}
}

var afterCommit = api.RestartApp{Database: "app", Bookmark: "lsb1-x", Timeout: time.Hour}

func TestHostRestartsOnlyOnceItShowsTheCommit(t *testing.T) {
	const slow, stuck = commitTimeout / 2, 2 * commitTimeout
	for name, c := range map[string]struct {
		cluster         *fakeCluster
		ephemeral       bool // host a is ephemeral
		lags            string
		delay           time.Duration
		restarted, text string
	}{
		"a slow follower":             {new(fakeCluster), false, "a", slow, "bac", ""},
		"a stuck follower":            {new(fakeCluster), false, "a", stuck, "bc", "not restarted: a; run lsnode restart-app --node"},
		"and a dead one":              {&fakeCluster{down: "c"}, false, "a", stuck, "b", "not restarted: a, c;"},
		"and a failing one":           {&fakeCluster{results: map[string]Result{"c": {Error: "status 1"}}}, false, "a", stuck, "bc", "c: status 1; not restarted: a"},
		"the primary":                 {new(fakeCluster), false, "b", stuck, "", "nothing was restarted"},
		"a follower's refusal":        {&fakeCluster{starting: "a"}, false, "", 0, "bc", "not restarted: a; run lsnode restart-app --node"},
		"the primary's refusal":       {&fakeCluster{starting: "b"}, false, "", 0, "", "nothing was restarted"},
		"a stuck ephemeral host":      {new(fakeCluster), true, "a", stuck, "bc", "not restarted: a;"},
		"an ephemeral host's refusal": {&fakeCluster{starting: "a"}, true, "", 0, "bc", "not restarted: a;"},
		"a dead ephemeral host":       {&fakeCluster{down: "a"}, true, "", 0, "bc", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := laggingCluster{c.cluster, c.lags, c.delay}
				if c.ephemeral {
					cluster.Cluster = scaledCluster{fakeCluster: c.cluster}
				}
				var waiting []string
				end := Run(t.Context(), cluster, "b", afterCommit, func(s api.RestartStep) {
					if s.Text == "its replica of app is catching up" {
						waiting = append(waiting, s.Node)
					}
				})
				c.cluster.want(t, end, c.restarted, c.text)
				if c.lags != "" && !slices.Equal(waiting, []string{c.lags}) {
					t.Errorf("the rollout reported waits for %q, want %q", waiting, c.lags)
				}
			})
		})
	}
}

func TestInterruptEndsTheWaitForACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c := new(fakeCluster)
		end := Run(ctx, laggingCluster{c, "b", commitTimeout / 2}, "b", afterCommit, func(api.RestartStep) {})
		c.want(t, end, "", "interrupted; not restarted: b, a, c")
	})
}
