// Package reconcile compares a database file with the node's transaction log and decides how to bring the two
// into agreement. Package dbfile observes the file, calls [Decide], performs one step and observes again, until
// the result is [Proceed]:
//
//	Observation ──▶ Classify ──▶ Relation ──▶ Decide ──▶ Action ──▶ one durable step
//	     ▲                                                                │
//	     └────────────────────────────────────────────────────────────────┘
//
// [DecideFence] likewise chooses how to stop writers, from the node's [State] and the health of the files.
//
// The progress of a repair needs no record: after a crash at any step, the file is simply observed
// again. The table in docs/reference/files.md lists the consequences for users.
//
// A repair overwrites data. If the cluster may lack that data, the node first saves a copy of the file, which
// is called quarantining it. A file is fenced if byte 18 of its header makes it read-only for applications.
//
// The decisions rest on three invariants:
//
//   - Applications cannot write to the node's fenced replica, so all of its commits came through the log. The
//     replica needs quarantining only if a failover discarded some of them. Any other file that has diverged
//     from the log is quarantined before it is changed.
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
