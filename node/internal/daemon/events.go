package daemon

import (
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/internal/status"
)

// onRoleChange emits an event for a change of this node's role.
func (n *Node) onRoleChange(c cluster.RoleChange) {
	n.shared.Events.Add(events.Event{Type: events.Role, Role: n.eventRole(c.Role), Was: n.eventRole(c.Was), Epoch: c.Epoch,
		Reason: c.Reason})
}

// newWatcher returns a watcher that emits events for changes in the cluster.
func (n *Node) newWatcher() *status.Watcher {
	return &status.Watcher{Cluster: n.cluster, Archives: n.archive, Events: n.shared.Events, Guard: n.guard.status,
		Logger: n.log, OnPrimary: n.hooks.queuePrimaryChange}
}
