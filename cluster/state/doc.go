// Package state defines the state that Raft replicates: the members, the databases, and the history of
// primaries. The history has one [Term] per primary. A term records each database's start position, which is
// the position from which that primary continued the database.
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
//   - A term's start positions do not lie among commits that an earlier failover discarded.
//
// [Line] is the timeline derived from the history. It determines which commits have survived all failovers, and
// where a diverged log must be truncated.
//
// A rotation of the cluster token has three phases: accept, use and retire. Every member that is not skipped
// must confirm each phase. For the last two, the primary must also confirm that it has updated the archive. The
// last confirmation of a phase advances the state automatically, regardless of which node is the leader.
//
//	begin ──▶ accept ──▶ use ──▶ retire ──▶ done
//	            └──▶ canceled
package state
