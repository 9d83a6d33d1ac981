package rollout

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// fakeCluster has the hosts a, b and c, of which b is primary, and a witness. A restart takes a minute.
type fakeCluster struct {
	lock Lock
	// These fields single out hosts by name:
	//   - down: a dead host
	//   - bare: the hosts without an application, one letter each
	//   - starting: a host whose lsnode is still starting
	down, bare, starting string
	results              map[string]Result // by host
	during               func(node string) // called during each restart

	mu        sync.Mutex
	epoch     uint64    // guarded by mu
	restarted string    // guarded by mu
	oneHost   bool      // of the last request; guarded by mu
	electedAt time.Time // there is no primary before
}

func (c *fakeCluster) Hosts() []Host {
	hosts := []Host{{ID: "w", Name: "w", Witness: true}}
	for _, name := range []string{"c", "a", "b"} {
		hosts = append(hosts, Host{ID: name, Name: name, Alive: name != c.down})
	}
	return hosts
}

func (c *fakeCluster) Primary() (string, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.electedAt) {
		return "", c.epoch
	}
	return "b", c.epoch + 1
}

func (c *fakeCluster) Lock(_ context.Context, _ string, req LockRequest) error {
	_, epoch := c.Primary()
	return c.lock.Apply(req, epoch)
}

func (c *fakeCluster) Check(_ context.Context, node string) (bool, error) {
	if node == c.starting {
		return false, ErrStarting
	}
	return !strings.Contains(c.bare, node), nil
}

func (c *fakeCluster) Restart(ctx context.Context, node string, req Restart) (Result, error) {
	if time.Sleep(time.Minute); c.during != nil {
		c.during(node)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restarted += node
	c.oneHost = req.OneHost
	return c.results[node], ctx.Err()
}

func (c *fakeCluster) run(ctx context.Context, node string) api.RestartStep {
	return Run(ctx, c, "a", api.RestartApp{Node: node, Timeout: time.Hour}, func(api.RestartStep) {})
}

// want checks which hosts were restarted, in order, and how the rollout ended. The text argument is part of the
// expected failure message, or empty if the rollout must succeed.
func (c *fakeCluster) want(t *testing.T, end api.RestartStep, restarted, text string) {
	t.Helper()
	if c.restarted != restarted || (end.Step == api.RestartDone) != (text == "") || !strings.Contains(end.Text, text) {
		t.Errorf("restarted %q and ended with %+v, want %q and %q", c.restarted, end, restarted, text)
	}
}

func TestOrderAndOutcome(t *testing.T) {
	failed := Result{Error: "status 1", Output: "no such table"}
	for name, c := range map[string]struct {
		cluster               *fakeCluster
		node, restarted, text string
	}{
		"primary first":         {&fakeCluster{}, "", "bac", ""},
		"one node":              {&fakeCluster{starting: "a"}, "c", "c", ""},
		"unknown node":          {&fakeCluster{}, "x", "", `no node is named "x"`},
		"failing migration":     {&fakeCluster{results: map[string]Result{"b": failed}}, "", "b", "b: status 1; not restarted: a, c"},
		"failing follower":      {&fakeCluster{results: map[string]Result{"a": failed}}, "", "ba", "not restarted: c"},
		"starting host":         {&fakeCluster{starting: "c"}, "", "", "c: lsnode is still starting"},
		"no application":        {&fakeCluster{bare: "a"}, "", "bc", ""},
		"named, no application": {&fakeCluster{bare: "a"}, "a", "", "a runs no application"},
		"none at all":           {&fakeCluster{bare: "abc"}, "", "", "no node runs an application"},
		"dead host":             {&fakeCluster{down: "a"}, "", "bc", "cannot reach a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := c.cluster.run(t.Context(), c.node)
				c.cluster.want(t, end, c.restarted, c.text)
				if c.cluster.results != nil && end.Output != failed.Output {
					t.Errorf("output %q", end.Output)
				}
			})
		})
	}
}

func TestConcurrentRolloutIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(fakeCluster)
		c.during = func(string) {
			if end := c.run(t.Context(), ""); !strings.Contains(end.Text, "another restart, requested on a") {
				t.Errorf("the second rollout ended with %+v", end)
			}
		}
		c.want(t, c.run(t.Context(), ""), "bac", "")
		c.during = nil
		// The finished rollout has released its lock, so a new rollout succeeds.
		c.want(t, c.run(t.Context(), ""), "bacbac", "")
		if c.oneHost {
			t.Error("the hosts would ignore a change of primary")
		}
	})
}

func TestNamedHostsRestartConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(fakeCluster)
		var restarts sync.WaitGroup
		for _, node := range []string{"a", "b", "c"} {
			restarts.Go(func() {
				if end := c.run(t.Context(), node); end.Step != api.RestartDone {
					t.Errorf("%s: %+v", node, end)
				}
			})
		}
		restarts.Wait()
		if len(c.restarted) != 3 || !c.oneHost {
			t.Errorf("restarted %q; the hosts ignore a change of primary: %t", c.restarted, c.oneHost)
		}
	})
}

func TestNamedHostWaitsForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{electedAt: time.Now().Add(electionTimeout * 3 / 2)}
		c.want(t, c.run(t.Context(), "a"), "", "has no primary")
		c.want(t, c.run(t.Context(), "a"), "a", "")
	})
}

func TestFailoverStopsTheRollout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(fakeCluster)
		c.during = func(string) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.epoch++
		}
		c.want(t, c.run(t.Context(), ""), "b", "the primary has changed")
	})
}

func TestInterruptFinishesTheCurrentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c := new(fakeCluster)
		c.during = func(string) {
			if c.lock.Apply(LockRequest{Owner: "other", Epoch: 1}, 1) == nil {
				t.Error("the lock is free while a host is restarting")
			}
		}
		c.want(t, c.run(ctx, ""), "b", "interrupted; not restarted: a, c")
	})
}

func TestLockOfDeadRolloutExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lock
		dead, next := LockRequest{Owner: "dead", Epoch: 1}, LockRequest{Owner: "next", Epoch: 1}
		if l.Apply(dead, 1) != nil || l.Apply(next, 1) == nil {
			t.Fatal("the lock does not exclude")
		}
		time.Sleep(lockTTL)
		if l.Apply(next, 1) != nil || l.Apply(dead, 1) == nil {
			t.Error("the lock has not passed to the next rollout")
		}
		if err := l.Apply(next, 0); !errors.Is(err, ErrPrimaryChanged) {
			t.Errorf("on a node that is not primary: %v", err)
		}
	})
}
