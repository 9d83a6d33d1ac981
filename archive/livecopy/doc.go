// Package livecopy keeps a live, read-only replica of a database at the newest state in an archive. It
// needs no connection to the cluster that writes the archive, no token and no vote.
//
//	destinations ─▶ newest states ─▶ choice ─▶ plan ─▶ changed pages ─▶ one transaction in the replica's WAL
//	                concurrent polls (pure)            parallel GETs, into a temporary file
//
// Each round polls all destinations and ranks their newest states with [restore.Head.Compare], as a restore
// does. The replica takes part in that comparison with its cluster, epoch, TXID and checksum.
//
// A plan normally contains the segments from the replica's position to the newest one. There may be no such
// path: after a gap, on another timeline, or if the replica was stopped for longer than segments are
// retained. The plan then restores the entire database, and only the pages that differ are applied. Readers
// see one transaction in both cases. The file is replaced only if the page size has changed.
//
// Invariants:
//   - Readers see complete archived states, in order, as [apply.Replica] guarantees. They see an earlier
//     state only if the database itself was rolled back or its history was replaced.
//   - The replica never moves to a lower epoch of its cluster, nor to a history that its epoch abandoned.
//   - The replica is reported as current only on evidence; see [Status].
//   - The checksum table matches the file, and is rebuilt from the file after an unclean shutdown. The
//     archive's recorded checksum therefore verifies the entire replica after each transaction.
//   - The recorded position is the replica's actual position or an earlier one on its timeline. The archive
//     has everything after it, so only the position and the history need to be durable here.
//   - The package never writes to a file that it did not create or that was released.
//
// The replica's state is stored in a directory next to the database; see [Folder].
package livecopy
