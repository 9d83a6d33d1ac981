package daemon

import "slices"

// awaitsVolume reports whether the volume of one of the cluster's databases is not mounted on this host.
func (n *Node) awaitsVolume() bool {
	return !n.shared.Volumes.AllMounted() && slices.ContainsFunc(n.cluster.State().Databases, func(name string) bool {
		path, known := n.registry.Lookup(name)
		if !known {
			path = n.cfg.ReplicaPath(name, "")
		}
		return n.shared.Volumes.Check(path) != nil
	})
}

// yieldsForVolume reports whether this node leaves the primary role to a host that can serve all databases. Without such
// a host, it takes the role, so that its other databases continue.
func (n *Node) yieldsForVolume() bool {
	return n.awaitsVolume() && slices.ContainsFunc(n.roles.LiveDataPeers(), func(id string) bool {
		m := n.cluster.State().Nodes[id]
		gossiped, _ := n.cluster.Gossip(id)
		return !m.NoPromote && !m.Nonvoter && gossiped.Problem == ""
	})
}
