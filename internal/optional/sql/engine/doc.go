// Package engine executes the SQL that clients send to a node. It runs only in the SQL worker, a separate
// process that package worker starts and may kill at any time.
//
//	node ── pipeline ──▶ Server ──▶ request ──▶ stream ──▶ conn (from the pool) ──▶ SQLite ──▶ database file
//
// As far as SQLite's locking is concerned, the worker is just another application using the file. It links the
// SQLite compiled by mattn/go-sqlite3 but calls the C API directly, because that driver converts values in
// datetime columns to times and mangles text that is not a time.
//
// # Streams
//
// Clients speak Hrana, libSQL's protocol for SQL over HTTP. Hrana groups a client's requests into a stream,
// which behaves like one connection. The client sends requests in lists called pipelines.
//
// Each response carries a token, the baton, that the client sends with its next pipeline. The baton holds the
// stream's session: its pragmas, last rowid and change counts, and whether a transaction is open. Any node can
// therefore continue a stream, or tell the client that its transaction no longer exists.
//
// Between pipelines, the server keeps a stream in memory only if the baton is not enough. That is the case if
// the client has an open or aborted transaction, SQL text saved for reuse, or temporary objects.
//
// # Connections
//
// A request borrows a connection from the pool and loads the session into it. Pooled connections keep their
// prepared statements. Before it lends a connection, the pool checks whether the database's files were
// replaced. Followers and clients without write permission get connections that were opened read-only.
//
// # Scheduling and memory
//
// Readers share maxRunning slots. Writers wait in a queue per database and hold no slot (queue.go). Responses
// reserve memory from one budget until they have been sent (budget.go).
//
// # Invariants
//
//   - A client sees nothing that another client has left in a connection. A connection with temporary objects
//     is never pooled.
//   - A stream behaves like a private connection, or fails. State that the baton cannot carry is either rejected
//     (temp.schema_version) or ties the stream to its connection (the temp database). If such a stream loses its
//     connection, all its later statements fail.
//   - An idle pooled connection has no transaction, and is closed after maxIdleTime.
//   - A follower never writes. If a statement would write or cannot be prepared there, the pipeline is
//     abandoned and the node runs all of it on the primary. The statement fails instead if the pipeline cannot
//     be repeated, or if the client has no permission for the write.
//   - A timeout or an SQLite error can abort a transaction. The stream then rejects writes until the client
//     ends that transaction too, usually with ROLLBACK. Otherwise the remaining statements would be committed
//     one by one.
//   - Kinds of SQL operation, pragmas and virtual table modules are checked against allowlists, so that an
//     SQLite upgrade exposes no new ones. Functions use a denylist, which a test guards.
//
// The package does not contact other nodes, and does not wait for durability on a quorum.
package engine
