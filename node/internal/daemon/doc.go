// Package daemon runs one node, for package node and thereby for the lsnode command.
//
// A node opens its data directory, takes part in the cluster, and moves its databases through the roles that elections
// assign to it.
//
//	            primary                                  followers
//	SQLite -wal ── capture ──▶ Txn ─┬▶ log ─▶ NATS ─────▶ Txn ──▶ log ──▶ apply ──▶ SQLite -wal
//	                                └▶ pull ◀──────────── gaps, large transactions, repair
//
// This package contains startup and shutdown, the roles, and the backend of the HTTP API. Each component is a
// package in internal/core or internal/optional, and receives its dependencies through its constructor (see assemble in run.go).
// CONTRIBUTING.md lists the components, and traces a commit, a failover and a repair through them.
//
// Each role is a function call: [cluster.Cluster.Run] calls [Node.RunPrimary] or [Node.Follow], which returns
// when the role ends, after undoing everything that the role set up. Only one role at a time touches a
// database.
//
// To fence a database is to make it read-only for every SQLite client. Followers keep their replicas fenced,
// and a new primary unfences its databases. The node accesses an open database file, its -wal and its -shm
// through [sqlitedb.DB].
//
// # Durability order
//
//   - The transaction log (DATA-DIR/log) defines the node's position in each database.
//   - A follower logs a transaction before applying it, so a replica's WAL is never ahead of the log. On the
//     primary, the application's file may hold commits that have not been copied to the log yet.
//   - For each database, the node stores page checksums and the last applied position in DATA-DIR/state/NAME.
//     They may lag behind the log, and catch up when the database is opened.
//   - The node also stores a flag that says whether applications may have written to the database file. It sets
//     the flag before they can write, and clears it once the file and the log agree.
//
// If this node has commits that the cluster lacks, a plain copy of the database is saved under
// DATA-DIR/quarantine before the database is repaired.
//
// # Bootstrap and rollback
//
// A cluster starts either empty or from its archive. To start from the archive, the node:
//
//   - checks which cluster owns the archive (package owner)
//   - restores each database as a fenced replica
//   - records the restored position as the start of that database's transaction log
//   - creates the cluster last, with epochs far above all known ones
//
// A database counts as restored once it is in the log, so an interrupted bootstrap can resume. A joining node
// can fill its replicas from the archive in the same way.
//
// A rollback first archives the current state, then writes the earlier content on top of it as one transaction
// in the WAL.
//
// # The guard and applications
//
// The guard (package guard) is a watchdog process that fences the databases if the node dies or hangs. A
// database is added to the guard's list before it is unfenced, and removed after it is fenced again. Once the
// guard has started fencing in an epoch, the node unfences nothing more in that epoch.
//
// An application can run as a child process of the node (package child) or embed the node in its own process
// ([Start]). Proxies in front of applications (package proxy) learn from the node where the primary is and
// which commits are visible locally.
//
// # Unregistered databases
//
// While the cluster state lists a database as unregistered, every node leaves it fenced and untouched. This
// applies even if the database is still in a node's configuration or transaction log. If the database is
// registered again, it continues from its log.
//
// # Events
//
// Components add events (package events) as they occur. Package status derives further events by comparing
// successive views of the cluster. The operator's hooks (package hook) run concurrently with everything else.
// After a change of primary, the new primary assembles a record of the change and stores it in the Raft state.
package daemon
