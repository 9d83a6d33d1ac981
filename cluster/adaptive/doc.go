// Package adaptive implements --timing auto. It collects the evidence for a change of timing level, commits
// the change to the replicated state, and applies the level to this node's Raft timers and durable lease
// record.
//
// Only the Raft leader changes the level. The primary observes its own renewals, and a deposed primary
// reports its stall to the next leader. Before each change the leader polls all members for their timing
// settings, because an older binary would stop at the change, and a member with an explicit setting fixes
// the level.
//
// Package lease holds the rules. Safety does not depend on this package: a node that learns of a change
// late, or never, only grants or requests a lease of another length.
package adaptive
