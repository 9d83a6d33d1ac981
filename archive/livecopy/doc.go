// Package livecopy keeps a live, read-only replica of a database at the newest state in an archive. It needs no
// connection to the cluster that writes the archive, no token and no vote. The archive may be stored in several
// destinations, such as buckets or directories.
//
//	destinations ─▶ newest states ─▶ choice ─▶ plan ─▶ changed pages ─▶ one transaction in the replica's WAL
//	                concurrent polls (pure)            parallel GETs, into a temporary file
//
// The package repeatedly polls all destinations and ranks their newest states with [restore.Head.Compare], as a
// restore does. The replica takes part in that comparison with its cluster, epoch, TXID and checksum.
//
// A download plan normally contains the segments from the replica's position to the newest one. Those segments
// may not exist: after a gap, on another timeline, or if the replica was stopped for longer than segments are
// retained. The plan then restores the entire database, and only the pages that differ are applied. Readers see
// one transaction in both cases. The file is replaced only if the page size has changed.
//
// Invariants:
//   - Readers see complete archived states, in order, as [apply.Replica] guarantees. They see an earlier state
//     only if the database itself was rolled back or the archive now holds a different history.
//   - The replica never moves to a lower epoch of its cluster, nor to commits that its epoch has discarded.
//   - The replica is reported as up to date only as far as polls or commit times prove it; see [Status].
//   - The table of page checksums matches the file, and is rebuilt from the file after an unclean shutdown. The
//     archive's recorded checksum therefore verifies the entire replica after each transaction.
//   - The position recorded on disk is the replica's actual position or an earlier one on its timeline.
//     Everything after it can be downloaded again. So only that position, and the cluster and epoch that the
//     replica follows, need to be durable here.
//   - The package never writes to a database that it did not create, or to a former replica that was made
//     writable.
//
// The replica's state is stored in a directory next to the database; see [Folder].
package livecopy
