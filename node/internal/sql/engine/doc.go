// Package engine executes the SQL that clients send to a node. It runs only in the SQL worker, a separate
// process that package worker starts and may kill at any time.
//
//	node ── POST /run (pipeline) ──▶ Server ──▶ stream ──▶ conn ──▶ SQLite ──▶ database file
//
// As far as SQLite's locking is concerned, the worker is just another application using the file. It links
// the SQLite compiled by mattn/go-sqlite3 but calls the C API directly, because that driver converts values
// in datetime columns to times and mangles text that is not a time.
//
// # Streams
//
// The Hrana protocol groups a client's requests into a stream, which behaves like one connection. Each
// response carries a baton that the client sends with its next pipeline. The server uses the baton to check
// the stream out, runs the pipeline, and checks the stream back in under a new baton. Between pipelines it
// keeps an SQLite connection only for an open transaction, with a timer that rolls it back. The baton
// itself records whether a transaction is open and whether foreign keys are off, so any node can continue a
// stream or report that its transaction was lost.
//
// # Invariants
//
//   - A connection lives only as long as a request, or the transaction that the request left open. No
//     connection has to be refreshed when a file is replaced or the node becomes primary.
//   - A follower never writes. If a statement would write or cannot be prepared there, the pipeline is
//     abandoned and the node runs all of it on the primary.
//   - If a timeout or SQLite ends a transaction, the stream rejects statements until the client sends
//     ROLLBACK. Otherwise the remaining statements would be committed one by one.
//   - Actions, pragmas and virtual table modules are checked against allowlists, so that an SQLite upgrade
//     exposes no new ones. Functions use a denylist, which a test guards.
//
// The package knows nothing about the cluster or about durability on a quorum.
package engine
