// Package voterlog writes and reads the commits that are stored in the archive voter.
//
// A cluster of two hosts has no majority when one host is down. It can therefore use the archive's object store
// as a third voter, called the archive voter. A commit then reaches a quorum once the remaining host and the
// archive voter both have it.
//
// The voter's data is separate from the archive in the same store, which receives the commits later. For each
// database the voter stores a tail: the primary's recent log records, which the archive may lack. Three types
// handle tails:
//   - [Builder] creates them from the primary's transaction log.
//   - [Source] serves them to the next primary, so that it can catch up.
//   - [Restorer] adds them to a restore from the archive, for example after all hosts are lost.
//
// The data flows as follows:
//
//	log ── Builder.Prepare ──▶ parts ── Builder.Held ──▶ the voter's record (cluster/archivevoter)
//	                                                         │
//	log of the next primary ◀── pull ◀── Source ◀────────────┤ on top of the archived state
//	restore without hosts ◀── Overlay ◀── Restorer ◀─────────┘ as additional archive segments
//
// A tail is split into chunks, called parts. Small parts are embedded in the voter's record, the object that
// holds the voter's state. Larger parts are separate objects. Parts that are already archived are retained for
// a while, so that a host that was briefly down can catch up without reading the whole database.
//
// If the primary's log does not reach back to the end of the archive, the tail starts with the full database.
// Waiting for the archive instead would deadlock: archiving waits for a quorum, and the quorum waits for the
// tail.
//
// Tails are encrypted with the voter's key, which only the hosts have.
//
// A restore must work without any host, so the parts that are not archived yet are stored again under a restore
// key. That key is derived from the voter's key. It is stored in the archive and protected by the archive's
// encryption, if any.
//
// The package does not decide when to use the voter, and it does not modify databases.
package voterlog
