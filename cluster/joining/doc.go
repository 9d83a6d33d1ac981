// Package joining implements both sides of becoming a member: the new node's requests, and its admission by
// the primary. It bootstraps or joins a cluster, checks at startup whether another process has the node's
// identity, announces the node's address, and makes a node rejoin after a recovery dropped it. Package
// cluster calls it.
//
// It does not decide which members vote (package reconfig) or which of several nodes bootstraps a cluster
// (package founding).
package joining
