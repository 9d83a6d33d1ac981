// Package succession speeds up the replacement of an unresponsive primary.
//   - A [Succession] makes this node start an election as soon as a quorum has stopped hearing from the
//     primary.
//   - A [Spokesman] serves the guard, a watchdog process that runs beside each node. If the primary dies, its
//     guard tells the voters that writes have stopped, and asks the most suitable voter to start an election.
//   - [Contacts] tracks when each primary was last heard from. The next primary records that time in the
//     failover history.
//
// The package does not promote a node. If it fails to start an election, Raft's own timeouts start one.
package succession
