// Package joining makes a node a member of a cluster. It implements both sides: the new node's requests, and
// the node's admission by the primary. It also:
//   - bootstraps a new cluster
//   - checks at startup whether another process runs with this node's identity
//   - announces this node's address to the leader
//   - makes this node rejoin if the cluster was recovered without it ("lsnode recover")
//
// Package cluster calls it. It does not decide which members vote (package reconfig) or which of several nodes
// bootstraps a cluster (package bootstrapvote).
package joining
