// Package voterlog writes and reads the commits that are stored in the archive voter: an object store that
// casts the third vote in a cluster of two hosts. While one host is down, a commit reaches a quorum once the
// remaining host and the archive voter both have it. For each database the voter stores a tail: the primary's
// recent log records, which the archive may lack.
//
//	log ── Builder.Prepare ──▶ parts ── Builder.Held ──▶ the voter's record (cluster/archivevoter)
//	                                                         │
//	log of the next primary ◀── pull ◀── Source ◀────────────┤ on top of the archived state
//	restore without hosts ◀── Overlay ◀── Restorer ◀─────────┘ as additional archive segments
//
// A tail is split into parts. Small parts are stored inline in the voter's record, which is the object that
// holds the voter's state. Larger parts are separate objects that the record references. Parts that the archive
// already has are retained for a while, so that a host that was briefly down can catch up without reading the
// whole database.
//
// If the log does not reach back to the archived position, the tail starts with the full database. Waiting for
// the archive instead would deadlock: the archive receives only commits that are durable on a quorum, and with
// one host left the quorum needs the voter.
//
// Tails are encrypted with the voter's key. The parts that the archive lacks are also stored encrypted with a
// restore key, which is derived from the voter's key. The restore key is stored in the archive, under the
// archive's own encryption if it has any.
//
// The package does not decide when to use the voter, and it does not modify databases.
package voterlog
