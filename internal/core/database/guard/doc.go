// Package guard implements the guard, a small watchdog process that outlives its node. The guard makes the
// databases read-only when the node no longer can. This is called fencing. In normal operation the node fences
// and unfences its databases itself.
//
// The node publishes its state to the guard in shared memory:
//
//	node ── Client ──▶ shared memory: lease deadline, epoch, writable databases
//	  │                 │       ▲
//	  │ pidfd: death    ▼       │ last epoch fenced by the guard
//	  └──────────────▶ guard ───┘
//	                    ├── read-only flag, fsync ──▶ databases
//	                    └── "fenced" ──▶ voters
//
// If the node dies, or its lease expires while a database is still writable, the guard fences the writable
// databases. It then notifies the voters, so that they can elect a new primary without waiting for the lease.
//
// Fencing has two steps. First the guard takes SQLite's write lock, which blocks writers and can be undone.
// Then it writes the fence mark, a read-only flag in the database header, which it never undoes.
//
// # Timing
//
// The node must stop writing at its lease deadline. Another node may start writing a short safety interval
// later, called the margin. To be on time, the guard does as much as possible in advance:
//
//  1. When the node lists a database as writable, the guard opens its files.
//  2. Shortly before the next step, the guard starts checking whether the node is suspended. If so, the
//     guard takes the write locks, queuing behind any active writer.
//  3. One margin before the deadline, the guard takes the write locks even if the node is running.
//  4. At the deadline, the guard gives the node a little more time to renew the lease: a quarter of the margin.
//     It does so only if it holds all the locks.
//  5. The guard writes the fence marks, syncs them to disk, and notifies the voters.
//
// Until the last step, the node can still renew its lease. The guard then releases the locks, and applications
// have merely waited as they would for any other writer.
//
// One thread makes these decisions and takes the uncontended locks, with real-time priority and locked memory
// where permitted. The guard can still be late, usually because an application's transaction did not finish. It
// then logs the delay and records it in DATA-DIR/guard-late.json for the node's status and metrics.
//
// # Invariants
//
//   - The node lists a database in shared memory before making it writable, and keeps it listed until it needs
//     no more fencing. The guard fences only listed databases.
//   - The guard does not fence the databases of a cluster's only voter, whose lease never expires. If that node dies,
//     the guard only adds the WAL checksums that SQLite has omitted.
//   - Before the guard writes a fence mark, it permanently records the epoch in shared memory. The node checks
//     that value under the database's write lock, and never unfences in that epoch or a lower one. So a node
//     that is paused at any instant cannot undo the guard's fence when it resumes.
//   - The guard kills a node that holds a write lock past its deadline only if the node is suspended, or has
//     fenced nothing for three lease durations. It never kills a node that is waiting for a disk.
//   - The guard resumes a node that is suspended past its deadline only if an application's checkpoint delays the fence.
//   - A node that cannot write the fence mark may hold the write lock instead. If it reports this, the guard
//     does not kill it.
//   - Writers are blocked even if the files are damaged or the disk is full. If the fence mark cannot be
//     written, the guard holds the write lock or invalidates the wal-index, and does not notify the voters. The
//     guard keeps running until the mark is written or the node takes over the fencing.
//
// # Shared memory
//
// The shared memory is a memfd. It starts with one page of fixed fields, such as the lease deadline, and
// continues with a journal of the databases. The node keeps two copies of its state and updates them
// alternately, so that a consistent copy remains if it dies at any instant. The guard writes only two values:
// the fenced epoch and its heartbeat. Both processes run the same binary, so the layout version exists only to
// detect mistakes.
//
// # Isolation
//
// The guard runs in its own session and, where permitted, its own cgroup. If both processes are killed
// together, as in a container, safety rests on the voters waiting for the lease to expire. The guard never
// blocks on the reader of its log.
//
// The guard does not choose the primary, unfence databases or restart the node.
package guard
