package daemon

import (
	"errors"
)

// errEphemeralBootstrap keeps an autoscaled host from starting a cluster of its own.
var errEphemeralBootstrap = errors.New("an ephemeral replica cannot start a cluster; run it with lsnode join --peers HOST:PORT")

// logRemoval explains why a node that is no longer a member stops.
func (n *Node) logRemoval() {
	if n.cluster.Departed() {
		n.log.Info("this ephemeral replica has left the cluster, and joins again at its next start")
		return
	}
	n.log.Info("this node is no longer a member and is stopping; " +
		"its replicas stay read-only until you run lsnode release PATH; " +
		"to rejoin, first save its data directory and database files, which may have commits that neither the cluster nor " +
		"the archive has, and then start with an empty data directory")
}
