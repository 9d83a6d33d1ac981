package rollout

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/node/api"
)

// scaledCluster is a fakeCluster in which host a is ephemeral.
type scaledCluster struct {
	*fakeCluster
	vanishes bool // a is killed during its restart
}

func (c scaledCluster) Hosts() []Host {
	hosts := c.fakeCluster.Hosts()
	for i := range hosts {
		hosts[i].Ephemeral = hosts[i].ID == "a"
	}
	return hosts
}

func (c scaledCluster) Restart(ctx context.Context, node string, req Restart) (Result, error) {
	if c.vanishes && node == "a" {
		return Result{}, errors.New("connection lost")
	}
	return c.fakeCluster.Restart(ctx, node, req)
}

func TestEphemeralHostsComeLastAndMayBeAbsent(t *testing.T) {
	for name, c := range map[string]struct {
		cluster               *fakeCluster
		vanishes              bool
		node, restarted, text string
	}{
		"healthy":        {&fakeCluster{}, false, "", "bca", ""},
		"down":           {&fakeCluster{down: "a"}, false, "", "bc", ""},
		"the only one":   {&fakeCluster{down: "a", bare: "bc"}, false, "", "", ""},
		"starting":       {&fakeCluster{starting: "a"}, false, "", "bc", ""},
		"killed":         {&fakeCluster{}, true, "", "bc", ""},
		"stopping":       {&fakeCluster{results: map[string]Result{"a": {Error: "x", Stopping: true}}}, false, "", "bca", ""},
		"broken release": {&fakeCluster{results: map[string]Result{"a": {Error: "status 1"}}}, false, "", "bca", "a: status 1"},
		"named and down": {&fakeCluster{down: "a"}, false, "a", "", "cannot reach a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := Run(t.Context(), scaledCluster{c.cluster, c.vanishes}, "b", api.RestartApp{Node: c.node, Timeout: 1 << 50},
					func(api.RestartStep) {})
				c.cluster.want(t, end, c.restarted, c.text)
			})
		})
	}
}
