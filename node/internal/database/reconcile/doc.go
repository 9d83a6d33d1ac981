// Package reconcile classifies a database file against the node's log and decides how to bring the two into
// agreement. Package dbfile observes the file, calls [Decide], performs one step and observes again, until
// the result is [Proceed]:
//
//	Observation ──▶ Classify ──▶ Relation ──▶ Decide ──▶ Action ──▶ one durable step
//	     ▲                                                                │
//	     └────────────────────────────────────────────────────────────────┘
//
// The progress of a repair therefore needs no record: after a crash at any step, the file is simply
// observed again. The table in docs/guarantees.md lists the consequences for users.
//
// The decisions rest on three invariants:
//
//   - Byte 18 of page 1, the fence mark, shows who could write last. A fenced file that its state record
//     identifies as a replica holds no application data that exists nowhere else, so it is repaired without
//     being quarantined. Other divergent content is quarantined before it is changed.
//   - The WAL proves that commits belong to this database: its salts and checksums continue from the end of
//     the log, and the captured pages beneath it are intact.
//   - A file is repaired only while no application can write to it.
//
// All functions are pure. The tests run them in a model of three nodes, for existing and new databases,
// against operator mistakes, applications, crashes and disk faults. They also disable rules one at a time
// to check that each is needed.
//
// The package does not read files, know about elections, or choose the source of a replica.
package reconcile
