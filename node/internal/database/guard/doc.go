// Package guard implements a small watchdog process that outlives its node and fences the databases when
// the node no longer can.
//
//	node ── Client ──▶ page (memfd): lease deadline, epoch, writable databases
//	  │                  │    ▲
//	  │ pidfd: death     ▼    │ epoch fenced by the guard
//	  └──────────────▶ guard ── fence mark, fsync ──▶ databases
//	                     └───── "fenced" ─────▶ voters, which then need not wait
//
// If the node dies, or its lease expires while a database is still writable, the guard fences the writable
// databases and notifies the voters. In normal operation the node fences and unfences its databases itself.
//
// The guard must be on time, because another node may start accepting writes one margin after the lease
// deadline. It therefore does as much as possible in advance:
//
//	database is registered     open its files
//	about half the lease left  if the node is stopped, take the write lock,
//	                           queuing behind any active writer
//	one margin left            take the write lock in any case
//	deadline                   fence now if any database is not yet locked
//	a quarter margin later     write the fence mark (irreversible), fsync,
//	                           and notify the voters
//
// One thread makes these decisions and takes the uncontended locks, with real-time priority and locked
// memory where permitted. Until fencing starts, the node can still renew its lease. The guard then releases
// the locks, and applications have merely waited as they would for any other writer. If the guard is late
// anyway, usually because an application's transaction did not finish, it logs the fact and records it in
// DATA-DIR/guard-late.json for the node's status and metrics.
//
// Invariants:
//   - A database is listed in the page from before it is unfenced until it is durably fenced again. The
//     guard never touches an unlisted database.
//   - The databases of a sole voter, whose lease never expires, are never fenced.
//   - Before the guard writes a fence mark, it permanently records the epoch in the page. The node checks
//     that value under the database's write lock before it unfences, and never unfences in that epoch or a
//     lower one. A node that is paused between any two instructions and then resumes therefore cannot undo
//     the guard's fence.
//   - The guard kills a node that holds a write lock past its deadline if the node is stopped, or if it
//     still holds the lock one lease duration later. It first verifies that the node is the lock holder. A
//     node that has reported the database as locked for lack of disk space is spared.
//   - Writers are blocked whatever state the files are in. If the mark cannot be committed, the guard holds
//     the write lock or revokes the wal-index, does not report to the voters, and stays until the mark is
//     written or the node takes over.
//
// The page is memory shared by both processes. A table that lists the databases follows it in the same
// file. The node writes its state and the table to alternating slots, so that a consistent version remains
// if it dies at any instant. The guard writes only two words: the fenced epoch and its heartbeat. Both
// processes run the same binary, so the layout version exists only to detect mistakes.
//
// The guard runs in its own session and, where permitted, its own cgroup. If both processes are killed
// together, as in a container, safety rests on the voters waiting for their promises to expire. The guard
// never blocks on the reader of its log.
//
// The guard does not choose the primary, unfence databases or restart the node.
package guard
