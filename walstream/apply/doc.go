// Package apply maintains a live replica of a database. It writes transactions into the replica's WAL as
// SQLite's own writer would, while any SQLite client on the host reads the replica. It also fences the database
// (makes it read-only for all SQLite clients) and unfences it.
//
//	Create ─▶ a new replica, built under a temporary name, fenced
//	                                            ┌─────────── Run ───────────┐
//	Open ─▶ Fence ─▶ Apply, Apply, … ─▶ -wal ─▶ │ checkpoint, restart, record │
//	          ▲                                 └────────────────────────────┘
//	          └── Unfence ─▶ WAL location at which the applications' commits start
//
// Invariants:
//
//   - Readers see complete transactions, in order. The checksum that the database would have after a
//     transaction is verified before the transaction becomes visible. On a mismatch, readers keep the last good
//     state.
//   - While a Replica is fenced, it holds the write lock, and page 1 carries the fence mark: a header value
//     that makes every SQLite client treat the file as read-only. The lock ends with the process; the mark
//     persists.
//   - Fencing keeps writers out even if the files are damaged. If the damage prevents committing the mark, the
//     wal-index is made unusable instead. The caller must then treat the files as if they had been replaced.
//   - The WAL restarts only when all of its frames are durable in the database file.
//
// # Durability
//
// Apply does not sync. Frames reach the disk when the WAL is fsynced: in [Replica.Sync], in a checkpoint, and
// whenever the replica's position is recorded in its state file. A position is recorded in the following order,
// so that each step depends only on data that is already on disk:
//
//  1. Sync the caller's transaction log up to the position (Config.SyncLog).
//  2. Sync the WAL. Together with the database file, which was synced before the WAL last restarted, it holds
//     all visible data.
//  3. Flush the table of page checksums at this position or a later one.
//  4. Write the position to the state file.
//
// After a crash the replica is therefore at the recorded position or later (see [Replica.Start]). After a power
// loss it may even be ahead of the transaction log. The caller applies the log from the recorded position to
// its end as one transaction (see [Coalesce]). Readers that have already seen some of those commits thus never
// see an older or mixed state. After a power loss the caller also verifies the content of the file.
//
// The state file also records that the database was unfenced, and Start reports this. Applications may then
// have written to the file. Only the transaction log of the node that read their commits describes the file's
// content.
//
// The state file applies only to the file that it was written for, so a replica that was replaced by another
// file starts without a position. After a clean shutdown the state file also holds the database file's
// modification time and size. A change in either has one of these causes:
//
//   - A process wrote to the file without using SQLite.
//   - [Release] made the file writable, and noted this in an extended attribute.
//   - A reader checkpointed the WAL.
//
// # What it does not do
//
// The package fetches no data, does not decide which node is the primary, and does not store the transaction
// log. It never replaces a database with content, which other processes may have open. It rejects transactions
// with a different page size; such a replica must be recreated.
package apply
