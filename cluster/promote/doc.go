// Package promote decides what a candidate does with the positions that a quorum of voters has reported:
// from which position each database continues, which nodes have it, and whether another node should be the
// candidate instead. The decision is a pure function of its input.
//
//	answers ──▶ positions on the timeline ──▶ most advanced per database ──▶ Target
//	                                          └─▶ a better candidate exists ──▶ hand over
//
// Invariants:
//   - Every position that was durable on a quorum before the responses is at or below the target, because
//     the most advanced position in the responding quorum wins.
//   - A position that is off the timeline is ignored, and an empty replica never wins over one with data.
//   - Preferences (priority, declining promotion) affect only which node becomes primary, never the
//     position. Priority causes a hand-over only between nodes that have everything.
//   - A node whose disk is full hands over to any eligible node that has free space ([Merit]).
package promote
