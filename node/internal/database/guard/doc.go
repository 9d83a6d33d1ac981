// Package guard implements a small watchdog process that outlives its node. It fences the databases (makes them
// read-only) when the node no longer can.
//
// The node publishes its state to the guard in a page of shared memory:
//
//	node ── Client ──▶ page (memfd): lease deadline, epoch, writable databases
//	  │                  │    ▲
//	  │ pidfd: death     ▼    │ epoch fenced by the guard
//	  └──────────────▶ guard ── fence mark, fsync ──▶ databases
//	                     └───── "fenced" ─────▶ voters, which then need not wait
//
// If the node dies, or its lease expires while a database is still writable, the guard fences the writable
// databases and notifies the voters. Fencing writes the fence mark, a read-only flag in the database header. In
// normal operation the node fences and unfences its databases itself.
//
// The node must stop writing at its lease deadline. Another node may start writing a short safety interval
// later, called the margin. To be on time, the guard does as much as possible in advance:
//
//	database is registered     open its files
//	about half the lease left  if the node is suspended, take the write lock,
//	                           queuing behind any active writer
//	one margin left            take the write lock in any case
//	deadline                   fence now if any database is not yet locked
//	a quarter margin later     write the fence mark (irreversible), fsync,
//	                           and notify the voters
//
// One thread makes these decisions and takes the uncontended locks, with real-time priority and locked memory
// where permitted. Until fencing starts, the node can still renew its lease. The guard then releases the locks,
// and applications have merely waited as they would for any other writer. The guard can still be late, usually
// because an application's transaction did not finish. It then logs the delay and records it in
// DATA-DIR/guard-late.json for the node's status and metrics.
//
// Invariants:
//   - The node lists a database in shared memory before unfencing it, and keeps it listed until it needs no
//     more fencing. The guard fences only listed databases.
//   - The guard does not fence the databases of a sole voter, whose lease never expires.
//   - Before the guard writes a fence mark, it permanently records the epoch in the page. The node checks that
//     value under the database's write lock, and never unfences in that epoch or a lower one. So a node that is
//     paused at any instant cannot undo the guard's fence when it resumes.
//   - The guard kills a node that holds a write lock past its deadline: immediately if the node is suspended,
//     and otherwise one lease duration later. It first verifies that the node is the lock holder. It spares a
//     node that has reported holding the lock because it cannot write the fence mark.
//   - Writers are blocked even if the files are damaged or the disk is full. If the mark cannot be committed,
//     the guard holds the write lock or invalidates the wal-index, and does not notify the voters. It keeps
//     running until the mark is written or the node takes over.
//
// The list of databases is a JSON table that follows the page in the same file. The node writes its state and
// the table to alternating slots, so that a consistent version remains if it dies at any instant. The guard
// writes only two words: the fenced epoch and its heartbeat. Both processes run the same binary, so the layout
// version exists only to detect mistakes.
//
// The guard runs in its own session and, where permitted, its own cgroup. If both processes are killed
// together, as in a container, safety rests on the voters waiting for the lease to expire. The guard never
// blocks on the reader of its log.
//
// The guard does not choose the primary, unfence databases or restart the node.
package guard
