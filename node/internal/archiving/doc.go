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
package archiving
