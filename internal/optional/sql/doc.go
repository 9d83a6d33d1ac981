// Package sql serves client SQL on any node. Reads run on the local replica. Writes run on the primary and are
// acknowledged once they are durable on a quorum. Each node runs the SQL in a child process, its worker.
//
//	client ─▶ api ─▶ Service.Do ─┬─ read-only, and the replica is fresh enough ─▶ local worker
//	                             └─ otherwise ─▶ node-to-node port ─▶ the primary's worker
//
// A client sends its statements as a list, called a pipeline. If their keywords suggest a write, the pipeline
// goes straight to the primary. Otherwise the local worker runs it on the replica, and stops at the first
// statement that would write or cannot be prepared. Nothing has been changed at that point, so the whole
// pipeline is then run on the primary.
//
// Invariants:
//   - A pipeline takes effect at most once. One that may write is retried only if it was never sent, or if the
//     node that received it confirms that it committed nothing.
//   - A primary kills its worker before it fences its databases (makes them read-only). A delayed request from
//     that term as primary cannot start a new worker. A transaction that a client leaves open therefore cannot
//     delay fencing.
//   - Unless the client asks not to wait, a write is reported as successful only when it is durable on a
//     quorum. If the primary fails before then, the next primary is asked whether the request's commits survived.
//     They are reported as lost only if none of them can have survived (see confirm.go).
//   - Outside a transaction, a read sees every write that the same node has acknowledged since it started, and
//     everything that its stream has seen on any node (see fresh.go). Its replica was also current within
//     --max-lag (see stale.go).
//   - Large responses stay in the worker, within its memory limit, until the client reads them. The node's own
//     process does not buffer them, because running out of memory there would cost the primary its lease.
//
// The package does not interpret result rows.
//
// # Memory for large requests and responses
//
// Requests over 16 KiB can together use a quarter of --sql-memory, but at least 64 MiB.
//
//   - Requests over 128 KiB: They take turns, so that together they use half of that memory. After waiting for 10 s
//     on a node, a request proceeds if it fits. Open transactions do not wait. Requests over HTTP/2 or without
//     Content-Length wait only when they are forwarded.
//   - Responses over 16 KiB that clients have not read yet: Together, they can use a quarter of --sql-memory. One
//     response at a time may exceed that limit. Further responses wait up to 10 s for memory.
//
// A quarter of the memory for large requests is reserved for open transactions and for requests of up to 128 KiB. Calls
// of lsnode_exec share another 32 MiB, and wait for it for half of their timeout.
//
// Requests over 128 KiB share one queue per node, whatever their database, and including reads. To let an open
// transaction skip the queue, a node looks for "baton" in the first 4 KiB of a request. Without it, a request skips the
// queue only while that node has left a write transaction open on the database. A transaction that continues through
// another node can then expire in the queue.
//
// The files of large sorts and temporary tables can use half of the free space. If that half is less than --sql-memory,
// SQLite uses memory instead of files. A cursor, or a request in an older protocol, can have about a million
// parameters, or one per 256 bytes of --sql-memory if that is more.
package sql
