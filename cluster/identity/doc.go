// Package identity ties a data directory to one node. It provides the lock that excludes other processes,
// and the file that stores the node's random ID and the ID of its cluster.
//
//	DATA-DIR/lock           held with flock while the process runs; its content is informational
//	DATA-DIR/identity.json  {"version":1,"node":"…","cluster":"…","created":"…"}
//
// The node ID is generated once, never changes, and is durable before any other node can learn it. Once the
// cluster ID is set, a different one is rejected unless [Identity.ClearCluster] is called first. A node
// that loses its data directory is a new node, even if it reuses its name.
//
// The package does not track membership; the Raft state does.
package identity
