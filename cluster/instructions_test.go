package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

func TestWorkingClusterIgnoresMisdirectedRequests(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, n := startOne(t)
		ctx, self := timeoutCtx(t), n.c.State().Nodes[n.id]
		time.Sleep(3 * state.ClocksDiffer)
		recoveredAt := time.Now()
		time.Sleep(3 * state.ClocksDiffer)
		moved := self
		moved.Priority++
		type fields = map[string]any
		for name, c := range map[string]struct {
			method  string
			request any
			fails   bool
		}{
			"the removal of a former node at this address": {"cluster.removed", member.IDRequest{ID: "former"}, false},
			"a recovery without a former node":             {"cluster.dropped", fields{"id": "former", "recovered": 1_000_000}, false},
			"a recovery that the node has joined":          {"cluster.dropped", fields{"id": n.id, "recovered": 0}, false},
			"a recovery beside this working cluster":       {"cluster.dropped", fields{"id": n.id, "recovered": 1_000_000, "at": recoveredAt}, true},
			"an announcement from another cluster": {"cluster.announce",
				fields{"node": moved, "cluster": identity.NewID(), "featureLevel": feature.Current}, true},
		} {
			err := n.c.Call(ctx, n.id, c.method, c.request, nil)
			if (err != nil) != c.fails || n.c.Removal() != nil || n.c.State().Nodes[n.id] != self {
				t.Fatalf("%s: error %v; removal: %v; member: %+v", name, err, n.c.Removal(), n.c.State().Nodes[n.id])
			}
		}
	})
}
