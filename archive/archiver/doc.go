// Package archiver uploads a primary's committed transactions to one archive destination and maintains the
// objects there. An [Archiver] lives for one Raft term.
//
// Each database has a planner, which does no I/O and decides which job is due. Jobs run in three concurrent
// groups, called lanes, so that slow work does not delay uploads:
//
//	upload       segments from the log; progress reports to the cluster
//	maintenance  compaction, snapshots, restorability checks, retention
//	test         test restores
//
// A restorability check ("prove" in the code) plans a restore and inspects the header and trailer of objects
// that it has not seen before. A test restore reads every byte of the planned objects. Lost or damaged segments
// are rebuilt from the log. If that is not possible, the archive continues from a snapshot of the database.
//
// Invariants:
//   - Only transactions that are durable on a quorum are archived.
//   - An Archiver writes new transactions only to the folder of its own epoch, and writes the folder's manifest
//     first. In earlier folders it only adds missing segments, refreshes manifests and deletes expired objects.
//   - Segments and snapshots are never overwritten. A retried segment upload has the same bytes.
//   - An expired object is deleted only after the deletion was reported to the cluster and a grace period has
//     passed, and never while clocks disagree.
//
// The package does not elect the primary or decide who owns the archive. It relies on [Node] for both.
package archiver
