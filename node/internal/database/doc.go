// Package database moves the databases of a node: as the follower of a primary, and as the
// primary. Package node calls it; where the primary is ([Upstream]), and whether this node
// may write ([Session]), it is told.
//
//	                open ── Settle ──▶ fenced, at the log's end
//	                                    │
//	the node follows ── Follower.Run ◀──┴──▶ Primary.Run ── the node is primary
//	live messages, pulls, seeds, repairs     capture, log, publish
//
// A [Database] is moved by one role at a time; the server of pulls takes snapshots
// meanwhile. What a node can do with its file and its log alone is in package local, and is
// done the same in both roles. What is durable of a database, and in which order, is in the
// documentation of package node. Nothing here knows of elections or of other databases.
package database
