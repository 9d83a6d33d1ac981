// Package succession speeds up the replacement of an unresponsive primary. A [Succession] makes this node
// campaign as soon as a quorum has stopped hearing from the primary. A [Spokesman], which the guard runs,
// notifies the voters that a dead node is fenced and asks the best voter to campaign. [Contacts] tracks the
// last contact with each primary for the failover record.
//
// The package does not promote a node. If it fails to start an election, Raft's own timeouts do.
package succession
