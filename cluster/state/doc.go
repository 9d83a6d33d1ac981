// Package state defines the state that Raft replicates: the members, the databases, and the history of
// primaries.
//
// The history has one [Term] per primary; these are unrelated to Raft's terms. A term records each database's
// start position, which is the last commit that the primary inherited from its predecessors.
//
// The package is pure: it uses no clock, lock, goroutine or I/O. [Apply] takes a state and a command and
// returns a new state, identical on every node. A published [State] is immutable, so readers need no lock.
//
// A node becomes primary through two commands, [Candidacy] and [Promote]:
//
//	candidacy ──▶ Epoch+1, Candidate ──▶ (collect positions, catch up) ──▶ promote
//	                                                                         │
//	History: [ {epoch 1, n1, starts} {epoch 2, n2, starts} … ] ◀─────────────┘
//
// Invariants:
//
//   - The epoch counter only grows, and a candidacy raises it by at least one.
//   - Only the newest candidacy can be promoted, and only once. The history holds at most one term per epoch,
//     in ascending order.
//   - A new primary never starts from a commit that an earlier failover discarded.
//
// [Timeline] is the timeline derived from the history. It determines which commits have survived all failovers, and
// where a diverged log must be truncated.
//
// The state also tracks the rotation of the cluster's secret token, which has three phases. Nodes first accept
// the new token, then use it, and finally retire the old one:
//
//	begin ──▶ accept ──▶ use ──▶ retire ──▶ done
//	            └──▶ canceled
//
// Every member must confirm each phase, unless an operator has chosen to skip that member. The token also
// proves that the cluster owns its archive. In the last two phases, the primary must confirm that it has
// updated that proof. [Apply] ends a phase automatically when the last confirmation arrives.
package state
