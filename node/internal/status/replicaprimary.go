package status

import (
	"slices"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/health"
	"github.com/lsnode/lsnode/node/internal/notices"
)

// replicaAsPrimary records that this node is primary although it runs with --nonvoter. The problem is transient if a
// handover is to be expected.
func (f *findings) replicaAsPrimary(st api.Status) {
	if st.Role != api.RolePrimary || !notices.Self(st).ReadReplica {
		return
	}
	hasSuccessor := slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Alive && !n.ReadReplica && !n.NoPromote })
	remedy := "it hands over once another host can take the role; if this lasts, run lsnode switchover to see why"
	switch {
	case !hasSuccessor:
		remedy = "start a host that can become primary, or restart " + f.node + " without --nonvoter"
	case st.Paused != nil:
		remedy = "run lsnode resume or lsnode switchover"
	}
	f.add(health.KindNode, hasSuccessor && st.Paused == nil, remedy, "%s is primary although it runs with --nonvoter", f.node)
}
