package status

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/notices"
	"github.com/lsnode/lsnode/node/api"
)

// replicaAsPrimary records that this node is primary although it runs with --nonvoter. The problem is transient if a
// handover is to be expected.
func (f *findings) replicaAsPrimary(st api.Status, recovered bool) {
	if st.Role != api.RolePrimary || !notices.Self(st).ReadReplica {
		return
	}
	hasSuccessor := slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Alive && !n.ReadReplica && !n.NoPromote })
	// Setup keeps a stored setting whose flag is omitted.
	dropFlag := "restart " + f.node + " without --nonvoter, or run lsnode setup --nonvoter=false --await there"
	remedy := "it hands over once another host can take the role; if this lasts, run lsnode switchover to see why"
	switch {
	case recovered:
		remedy = "it keeps the role that lsnode recover gave it; " + dropFlag
	case !hasSuccessor:
		remedy = "start a host that can become primary, or " + dropFlag
	case st.Paused != nil:
		remedy = "run lsnode resume or lsnode switchover"
	}
	handsOver := hasSuccessor && st.Paused == nil && !recovered
	f.add(health.KindNode, handsOver, remedy, "%s is primary although it runs with --nonvoter", f.node)
}
