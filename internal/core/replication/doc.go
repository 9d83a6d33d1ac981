// Package replication implements the node-to-node side of replicating databases.
//
//   - [Follower] runs the follower role: it subscribes to the primary's live stream of transactions, runs one
//     worker per database, and creates placeholder files for replicas that do not exist yet.
//   - [Link] carries the live stream over an embedded or external NATS server.
//   - [Heartbeats] exchanges log positions between the primary and its followers.
//   - [Syncer] makes commits durable on a quorum of the voters, after which no failover can lose them.
//   - [Peers] queries the other nodes for their databases, for example when the primary lacks one.
//   - [Recover] turns one node into a cluster of its own after the quorum is permanently lost.
//   - [Driller] kills the primary on request, to show that another node takes over.
//
// Package cluster elects the primary, and package database captures and applies the transactions.
package replication
