// Package member is the foundation of a node's cluster membership. It connects the node to the others
// (Raft, RPC and gossip on one port), holds the state that Raft replicates, and routes commands to the
// leader. Package cluster and its subpackages build on it.
//
// It does not decide which nodes lead, vote, join or leave, and does not load tokens.
package member
