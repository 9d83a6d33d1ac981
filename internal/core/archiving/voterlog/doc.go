// Package voterlog writes and reads the commits that are stored in the archive voter.
//
// A cluster of two hosts has no majority when one host is down. It can therefore use the archive's object store
// as a third voter, called the archive voter. A commit then reaches a quorum once the remaining host and the
// archive voter both have it.
//
// The voter and the archive are separate areas of the same store. Commits that are written to the voter are
// also archived later. For each database the voter stores a tail: the primary's recent log records, which the
// archive may lack. Three types handle tails:
//   - [Builder] creates them from the primary's transaction log.
//   - [Source] serves them to the next primary, so that it can catch up.
//   - [Restorer] adds them to a restore, for example after all hosts are lost. It returns an [Overlay], a view
//     of the archive in which a tail looks like ordinary archive segments.
//
// A tail is split into chunks, called parts. The voter keeps its state in one object, called its record. Small
// parts are embedded in that record, and larger parts are separate objects. The data flows as follows:
//
//	log ── Builder.Prepare ──▶ parts ── Builder.Held ──▶ the voter's record (cluster/archivevoter)
//	                                                         │
//	log of the next primary ◀── pull ◀── Source ◀────────────┤ on top of the archived state
//	restore without hosts ◀── Overlay ◀── Restorer ◀─────────┘ as additional archive segments
//
// Parts that are already archived are retained for a while. A host that was briefly down can then catch up
// without reading the whole database.
//
// If the primary's log no longer has all unarchived commits, the tail starts with a snapshot of the database.
// Waiting for the archive instead would deadlock: archiving requires a quorum, and the quorum requires the
// tail.
//
// Tails are encrypted with a key that only the hosts have. A restore must work without any host, so each
// unarchived part has a second copy, encrypted with a separate restore key. The restore key is derived from the
// hosts' key. It is stored in the archive and protected by the archive's encryption, if any.
//
// The package does not decide when to use the voter, and it does not modify databases.
package voterlog
