// Package livecopy keeps a live, read-only replica of a database at the newest state in an archive. It needs no
// connection to the cluster that writes the archive, no token and no vote. The archive may be stored in several
// destinations, such as buckets or directories.
//
// The package repeats these steps:
//   - Poll all destinations concurrently for their newest state.
//   - Choose the best destination by comparing those states with each other and with the replica. Like a
//     restore, it uses [restore.Head.Compare].
//   - Download the changed pages in parallel into a temporary file.
//   - Apply the pages as one transaction in the replica's WAL.
//
// Normally only the segments after the replica's position are downloaded. Those segments may not exist: after a
// gap, on another timeline, or if the replica was stopped for longer than segments are retained. The entire
// database is then downloaded, and only the pages that differ are applied. Readers see one transaction in both
// cases. The file is replaced only if the page size has changed.
//
// Invariants:
//   - Readers see complete archived states, in order, as [apply.Replica] guarantees. They see an earlier state
//     only if the database itself was rolled back or the archive now holds a different history.
//   - The replica never moves to a lower epoch of its cluster, nor to commits that its epoch has discarded.
//   - [Status] claims that the replica was up to date at some time only if a poll or a commit's timestamp shows
//     that it was.
//   - A table holds the checksum of each page of the file, and is rebuilt from the file after an unclean
//     shutdown. After each transaction, the table is used to verify the entire replica against the checksum in
//     the archive.
//   - The position recorded on disk is the replica's actual position or an earlier one on its timeline.
//     Everything after it can be downloaded again. So only that position, and the cluster and epoch that the
//     replica follows, need to be durable here.
//   - The package never writes to a database that it did not create, or to a former replica that was made
//     writable.
//
// The replica's state is stored in a directory next to the database; see [Folder].
package livecopy
