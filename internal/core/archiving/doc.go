// Package archiving connects a node to the cluster's archive, which has one or more destinations.
//
//   - [Archives] opens the destinations. On every node, it finds restore points and reports the archive's
//     status. On the primary, it also creates the archivers, and records in each destination that this cluster
//     owns it and how long it retains history (package retention), and which commands "lsnode once" has run.
//   - [Bootstrap] starts a one-node cluster, either empty or restored from the archive. If the archive comes
//     from an earlier cluster, that cluster must be down. The flag --adopt-archive skips this check.
//   - [claimant.judge] decides whether a running cluster may write to a destination.
//   - [Archives.RollBack] restores an earlier state of a database from the archive and writes it over the current
//     state as one transaction.
//
// [Node] lists what the package needs from the rest of the node, so its rules can be tested without a cluster.
// The formats, uploads and restores are implemented in the top-level archive packages, not here.
//
// # Test restores
//
// A test restore reads a database from the archive and discards the result. The primary delegates it to a
// follower, which has less work to do:
//
//	primary: DelegateTestRestore ── repeated request ──▶ follower: TestRestoreRunner,
//	                             ◀─ pending, or result ─ one restore at a time
//
// A restore may take hours, so the primary polls instead of waiting in one request. The follower cancels the
// restore when the polling stops. A new primary that requests the same restore soon enough joins the one in
// progress.
//
// # Write tests
//
// A follower that may become primary tests each destination: it looks for the primary's last upload, and writes and
// deletes a small object. A host runs one test per destination at a time. If a hung mount blocks that test, the host
// fails until the mount responds or the node restarts.
//
//	Situation                                               The host tests
//	The archive works.                                      When it starts, and every six hours. In between it
//	                                                          only reads: every minute while the primary uploads,
//	                                                          and otherwise every hour.
//	The primary's archive is failing, or is lagging with    Immediately, and then at intervals that grow from 5
//	  no upload for 10 seconds.                               seconds to a minute.
//	The host was primary, and its archive was lagging or    Immediately. It counts as unable to archive until it
//	  failing at the end.                                     passes.
//
// A test fails if its reads take more than 20 seconds, or its writes more than a minute. That allows about 7 seconds
// per request. The test for an archive failover has one minute in all, which allows about 5 seconds.
//
// # Checks after a promotion
//
// A new primary waits for 2 seconds, or for 5 ms per database if that is longer, and then checks four databases per
// second. Once a check has found an earlier primary's upload at a destination, the databases that await their check
// count as ok there, provided that the cluster has recorded their uploads. If any check fails, each database is
// unknown until this primary has checked or uploaded it.
//
// # Two destinations
//
//   - status --json: archive.places lists the destinations, and archive.url is the first. archive.state is ok only if
//     both are. For each database, the status describes the destination that has the newer commits.
//   - Metrics: The metrics of a destination, such as lsnode_archive_place_state, have a place label. Gauges without
//     that label have the same values as status --json. Counters are summed over both destinations.
//   - sync --archived, snapshot: Return once one destination has the data. snapshot --json names it.
//   - Stopping a primary without followers: Waits up to three seconds for the second destination. Exits with status 1
//     only if neither has the last commits.
//   - restore, archive list, archive check: If you pass a URL, they use that destination. If you pass a database name,
//     they use the destination with the newest state. They report a destination that they cannot read. Once one
//     destination has responded, they wait 10 seconds for the other. The archive commands then continue with a warning.
//     restore fails, unless the readable destination has exactly the requested state.
//   - A download that stalls: Restarts from the other destination after 10 seconds. If the other destination has only
//     an older state, lsnode waits 30 seconds instead, and then restore and rollback fail.
//   - rollback, joining nodes: Use the newest state and wait up to 10 seconds for a silent destination. rollback then
//     fails like restore, unless the transaction log proves that the readable destination lacks nothing. It warns if the
//     chosen destination lacks commits from before --timestamp that the log has. With --exact, it fails instead.
//   - Disaster recovery: Uses the newest readable state. If a destination stalls any read, listing or write for 10
//     seconds, the recovery continues without it. The recovery warns if the skipped destination may hold newer commits.
//     If that turns out to be so, lsnode leaves the destination unchanged and reports it as failing. Restore those
//     commits to a file, and replace the destination with a new one.
//   - Bootstrapping a new cluster: Waits while a destination is unreadable, because that destination may hold databases
//     to recover. It does not wait if the other destination is known to belong to this cluster.
//   - token rotate: Waits for both destinations. Each stores a proof of ownership that is derived from the token, so
//     one that missed the rotation would be unusable. If a destination is permanently lost, remove it first.
//
// # The schedule of the checks
//
// The full check, which proves that the newest state can be restored, lists the archive, and stores bill a listing like
// an upload. It runs 15 seconds after a snapshot. After segments, it also waits until five minutes have passed since
// the last full check. Meanwhile, the primary requests only the attributes of the snapshot and of epoch.json, 15
// seconds after an upload. If either is missing or has changed, the full check runs immediately. Only a full check
// advances PROVEN.
//
// When a cluster's only voter stops, it spends up to 2 seconds on the full checks that are still pending, if its
// shutdown deadline allows. It repairs the damage that they find, or that is already known. If a database stays damaged
// at every destination, the node exits with status 1. With several voters, the primary runs those checks before a
// voter's stop ends the majority, and logs any damage that remains.
//
// Each follower also checks that the primary's uploads appear in the destination that the follower itself would use.
// That takes one request a minute during writes, and about one an hour otherwise.
//
// # Recovery with an existing file
//
// If the file at a database's path has the checksum of the newest archived state, the node also compares its pages with
// the archive's, because two changes can cancel out in that checksum. The comparison needs no disk space, but takes
// about as long as a restore, plus two reads of the file.
//
//   - If the pages are equal, the node keeps the file.
//   - If they differ, it logs a warning, renames the file, and downloads the database.
//   - If an application has written to the file meanwhile, or the download fails, it fails, and leaves the file
//     unchanged.
//   - If the archived objects are damaged or in cold storage, or their key is missing, it logs a warning and keeps the
//     file, which may be the only complete copy.
//
// # Recovery with an unreadable destination
//
// If a database's objects are damaged or in cold storage, a recovery can still succeed with an existing file or a
// second destination. Commits that build on those objects could not be restored, so the first upload to that
// destination is a snapshot. After a restart or failover, the next primary uploads it.
//
// Until that snapshot is complete, the destination receives no commits of the database, and does not count for "lsnode
// sync --archived". A recovery does not download from a destination that it does not need, so damage there is left to
// the regular checks.
//
// A cluster can archive to several destinations, and one of them may have been unavailable during several recoveries.
// lsnode resumes writing to it as long as the other destinations still hold the epochs of those recoveries, because
// they prove the descent. Once those epochs have expired, replace the outdated destination with an empty one.
package archiving
