// Package state defines the state that Raft replicates: the members, the databases, and the history of
// primaries with their start positions. It is pure: it uses no clock, lock, goroutine or I/O. [Apply] takes
// a state and a command and returns a new state, identical on every node. A published [State] is immutable,
// so readers need no lock.
//
//	candidacy ──▶ Epoch+1, Candidate ──▶ (collect positions, catch up) ──▶ promote
//	                                                                         │
//	History: [ {epoch 1, n1, starts} {epoch 2, n2, starts} … ] ◀─────────────┘
//
// Invariants:
//
//   - The epoch counter only grows, and a candidacy raises it by at least one.
//   - Only the newest candidacy can be promoted, and only once. The history holds at most one term per
//     epoch, in ascending order.
//   - The start positions of a term lie on the timeline as it was before that term.
//
// A rotation of the cluster token advances automatically: the last confirmation of a phase moves the state
// to the next phase, regardless of which node is the leader.
//
//	begin ──▶ accept ──(all members)──▶ use ──(all, archive)──▶ retire ──(all, archive)──▶ done
//	            └──▶ cancelled
//
// [Line] is the timeline derived from the history. It determines which positions lead to the newest term,
// and where a diverged log must be truncated.
package state
