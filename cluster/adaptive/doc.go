// Package adaptive runs --timing auto: it collects the evidence for a change of timing level, commits the change to
// the replicated state, and applies the level to this node's Raft timers and durable lease record.
//
// Only Raft's leader changes the level. The primary observes its own renewals, and a deposed primary reports its
// stall to whichever node leads next. Before each change the leader asks all members for their timing settings: an
// older binary would stop at the change, and a member with an explicit setting fixes the level.
//
// Package lease holds the rules. Nothing here is needed for safety: a node that learns of a change late, or never,
// only grants or requests a lease of another length.
package adaptive
