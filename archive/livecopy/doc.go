// Package livecopy keeps a live, read-only replica of a database at the newest state in an archive. It only
// reads the archive, and neither joins nor contacts the cluster that writes it. The archive may be stored in
// several destinations, such as buckets or directories.
//
//	destinations ─▶ newest states ─▶ choice ─▶ plan ─▶ changed pages ─▶ one transaction in the replica's WAL
//	                concurrent polls (pure)            parallel GETs, into a temporary file
//
// The package repeats these steps:
//   - Poll all destinations concurrently for their newest state.
//   - Choose the best destination by comparing those states with each other and with the replica. Like a
//     restore, it uses [restore.Head.Compare].
//   - Download the changed pages in parallel into a temporary file.
//   - Apply the pages as one transaction in the replica's WAL.
//
// Normally only the transactions after the replica's position are downloaded. The archive may lack them,
// because it has a gap, is on another timeline, or has deleted them as too old. The entire database is then
// downloaded, and only the pages that differ are applied. Readers see one transaction in both cases. The file
// is replaced only if the page size has changed.
//
// Invariants:
//   - Readers see complete archived states, in order, as [apply.Replica] guarantees. They see an earlier state
//     only if the database itself was rolled back or the archive now holds a different history.
//   - The replica never moves back to a lower epoch of the same cluster. Once it has followed a failover, it
//     never applies commits that were lost in that failover.
//   - [Status] claims that the replica was up to date at some time only if a poll or a commit's timestamp shows
//     that it was.
//   - After each transaction, the entire replica is verified against the checksum in the archive, if there is
//     one. This uses a table of page checksums, which is rebuilt from the file after an unclean shutdown.
//   - The position saved on disk is the replica's actual position or an earlier one on its timeline.
//   - Only the saved position, the cluster ID and the epoch need to be durable. Later transactions can be
//     downloaded again.
//   - The package never writes to a database that it did not create, or to a former replica that was made
//     writable.
//
// The replica's state is stored in a directory next to the database; see [Folder].
//
// # Polling over SFTP
//
// "restore --follow" polls the archive for new segments. SFTP can only list a whole directory, so the command
// normally guesses the next segment's name and checks whether that file exists. It lists the whole directory of
// uncompacted segments only:
//
//   - at startup;
//   - when the commit rate more than doubles;
//   - after 10 seconds without a new segment, and then once a minute while the directory stays unchanged.
//
// The table shows the cost of one poll. It was measured against OpenSSH on the same machine, with the 86,400
// uncompacted segments that the default settings keep.
//
//	poll             transferred  CPU time of lsnode  CPU time of sshd
//	1 new commit     9 kB         0.01 s              0.01 s
//	100 new commits  50 kB        0.07 s              0.02 s
//	full listing     61 MB        1.1 s               3.3 s
package livecopy
