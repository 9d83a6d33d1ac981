// Package reconcile compares a database file with the node's transaction log and decides how to bring the two
// into agreement. Package dbfile observes the file, calls [Decide], performs one step and observes again, until
// the result is [Proceed]:
//
//	Observation ──▶ Classify ──▶ Relation ──▶ Decide ──▶ Action ──▶ one durable step
//	     ▲                                                                │
//	     └────────────────────────────────────────────────────────────────┘
//
// The progress of a repair therefore needs no record: after a crash at any step, the file is simply observed
// again. The table in docs/guarantees.md lists the consequences for users.
//
// The decisions rest on three invariants:
//
//   - A file is fenced if byte 18 of its header makes it read-only for SQLite clients. A fenced file that the
//     node's metadata identifies as a replica holds no application data that exists only in that file. It is
//     repaired without being quarantined, unless its log has commits that a failover left behind. Other
//     divergent content is quarantined before it is changed.
//   - The WAL can prove that new commits belong to this database. Its salts and checksums must continue from
//     the last logged commit, and the pages that were already logged must be intact.
//   - A file is repaired only while no application can write to it.
//
// All functions are pure. The tests run them in a model of three nodes, for existing and new databases, against
// operator mistakes, applications, crashes and disk faults. They also disable rules one at a time to check that
// those rules are needed.
//
// The package does not read files, know about elections, or choose the source of a replica.
package reconcile
