package rollout

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

// refreshingCluster is a fakeCluster that serves [Refresh].
type refreshingCluster struct {
	*fakeCluster
	busy     string // a host that is deploying
	hangs    string // a host whose restart does not end
	outcomes map[string]Refreshed
}

func (c refreshingCluster) Refresh(ctx context.Context, node string, req Refresh) (Refreshed, error) {
	switch {
	case node == c.starting:
		return Refreshed{}, ErrStarting
	case req.Probe:
		return Refreshed{Runs: !strings.Contains(c.bare, node), Busy: node == c.busy}, nil
	}
	c.restarted += node
	if node == c.hangs {
		<-ctx.Done()
		return Refreshed{}, ctx.Err()
	}
	if outcome, ok := c.outcomes[node]; ok {
		return outcome, nil
	}
	return Refreshed{Runs: true}, nil
}

func TestRestartAfterRollback(t *testing.T) {
	locked := new(fakeCluster)
	if err := locked.Lock(t.Context(), "b", LockRequest{Owner: "deploy", Node: "c", Epoch: 1}); err != nil {
		t.Fatal(err)
	}
	onA := func(outcome Refreshed) refreshingCluster {
		return refreshingCluster{fakeCluster: new(fakeCluster), outcomes: map[string]Refreshed{"a": outcome}}
	}
	for name, c := range map[string]struct {
		cluster                              refreshingCluster
		requested, healthy, warning, failure string
	}{
		"the primary first":          {refreshingCluster{fakeCluster: new(fakeCluster)}, "bac", "bac", "", ""},
		"a host without application": {refreshingCluster{fakeCluster: &fakeCluster{bare: "a"}}, "bc", "bc", "", ""},
		"a host is down":             {refreshingCluster{fakeCluster: &fakeCluster{down: "a"}}, "bc", "bc", "restart-app --node a", ""},
		"a host is starting":         {refreshingCluster{fakeCluster: &fakeCluster{starting: "a"}}, "bc", "bc", "restart-app --node a", ""},
		"a deploy on one host":       {refreshingCluster{fakeCluster: new(fakeCluster), busy: "c"}, "", "", "in progress on c", ""},
		"a deploy between two hosts": {refreshingCluster{fakeCluster: locked}, "", "", "could interrupt a deploy", ""},
		"a deploy begins meanwhile":  {onA(Refreshed{Runs: true, Busy: true}), "bac", "bc", "a: no restart is confirmed: a deploy", ""},
		"a replica lags":             {onA(Refreshed{Runs: true, Omitted: "it lags"}), "bac", "bc", "a: no restart is confirmed: it lags", ""},
		"a process fails":            {onA(Refreshed{Runs: true, Error: "status 1"}), "ba", "b", "", "a: status 1; not restarted: c"},
	} {
		t.Run(name, func(t *testing.T) {
			got := AfterRollback(t.Context(), c.cluster, "b", Refresh{})
			warnings := strings.Join(got.Warnings, "\n")
			warns := strings.Contains(warnings, c.warning) && (warnings == "") == (c.warning == "")
			if c.cluster.restarted != c.requested || strings.Join(got.Nodes, "") != c.healthy || !warns || got.Error != c.failure {
				t.Errorf("requested restarts on %q, and returned %+v", c.cluster.restarted, got)
			}
		})
	}
	if got := AfterRollback(t.Context(), refreshingCluster{fakeCluster: &fakeCluster{bare: "abc"}}, "b", Refresh{}); got != nil {
		t.Errorf("without an application, AfterRollback() = %+v, want nil", got)
	}
}

// The host has stopped its application, so the site may be down there, and must stay up on the other hosts.
func TestRestartAfterRollbackFailsIfItTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := refreshingCluster{fakeCluster: new(fakeCluster), hangs: "a"}
		got := AfterRollback(t.Context(), c, "b", Refresh{})
		if c.restarted != "ba" || !strings.HasPrefix(got.Error, "a: timed out") || !strings.HasSuffix(got.Error, "not restarted: c") {
			t.Errorf("requested restarts on %q, and returned %+v", c.restarted, got)
		}
	})
}
