// Package promote decides how a candidate becomes primary. Its input is the database positions that a quorum of
// voters has reported. For each database, it chooses a target: the position that the candidate must reach
// before it accepts writes. It also decides whether a better node should be the candidate instead. The decision
// is a pure function of its input.
//
//	answers ──▶ positions on the timeline ──▶ most advanced per database ──▶ Target
//	                                          └─▶ a better candidate exists ──▶ hand over
//
// The timeline is the cluster's history of commits, without those that earlier failovers discarded.
//
// Invariants:
//   - The target includes every commit that was durable on a quorum when the voters responded. Any two quorums
//     overlap, and the most advanced reported position wins.
//   - A position that is off the timeline is ignored, and an empty replica never wins over one with data.
//   - Settings such as --priority and --no-promote affect which node becomes primary, but never the target.
//     Priority causes a hand-over only if both nodes are at the target of every database.
//   - A candidate whose disk is full hands over to an eligible node that has free space.
//   - A candidate that lacks the last primary's release hands over to a node that has it, even if that node lags,
//     unless a switchover has chosen the candidate. That node must have free space, archive no worse, and need no
//     full copy.
//   - A full disk does not undo a switchover: it never makes the successor hand over to the previous primary.
package promote
