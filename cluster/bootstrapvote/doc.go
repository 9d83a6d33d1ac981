// Package bootstrapvote lets identically configured nodes agree on which of them bootstraps the cluster. Each
// node casts one durable vote, and the node with a majority wins. Package cluster uses it before a node
// belongs to a cluster. It does not perform the bootstrap, and has no part in Raft elections.
package bootstrapvote
