// Package succession speeds up the replacement of an unresponsive primary.
//   - A [Succession] makes this node start an election as soon as a quorum has stopped hearing from the
//     primary.
//   - A [Client] is the RPC client of the guard, a process that makes the databases read-only if its node
//     dies. The guard uses this client to tell the voters that they need not wait for the primary's lease to
//     expire. The guard then asks the most suitable voter to start an election.
//   - [Contacts] tracks when each primary was last heard from. The next primary records that time in the
//     failover history.
//
// The package does not promote a node. If it fails to start an election, Raft's own timeouts start one.
package succession
