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
// A follower that may become primary tests each destination.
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
package archiving
