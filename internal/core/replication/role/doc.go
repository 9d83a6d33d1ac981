// Package role tracks a node's current role in the cluster, the role that it reports to clients, and its
// [Session] while it is primary. Components that act only on the primary get the session from here.
package role
