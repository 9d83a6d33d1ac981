// Package reconcile says what a database's file is, and what is done about it. Package local looks at
// the file, asks [Decide], does one step, and looks again, until the answer is [GoOn]:
//
//	Observation ──▶ Relate ──▶ Relation ──▶ Decide ──▶ Action ──▶ one durable step
//	     ▲                                                              │
//	     └──────────────────────────────────────────────────────────────┘
//
// So nothing has to remember how far a repair was: a crash after any step only means that the file is
// looked at again. The table in docs/guarantees.md is what follows from it for users.
//
// It rests on three things:
//
//   - Byte 18 of a database's first page tells who could write last. What is closed, and is the file that
//     the record beside it names, has nothing of an application's alone: it is repaired and not kept.
//     Everything else is kept in quarantine before it is changed.
//   - The WAL proves that commits are the database's own: its salts and checksums continue where the log
//     ends, and what was captured lies below.
//   - A file is repaired only while no application can write to it.
//
// Everything here is pure. Its tests try it against people, applications, crashes and disks in a model of
// three nodes, also with a database that is new. Each rule is taken out once, so that the model finds what it is for.
//
// What it does not do: read files, know of elections, or choose from where a copy is fetched.
package reconcile
