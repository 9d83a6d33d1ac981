// Package apply maintains a live replica of a database. It writes transactions into the replica's WAL as
// SQLite's own writer would, while any SQLite client on the host reads the replica. It also fences and
// unfences the database.
//
//	Create ─▶ a new replica, built under a temporary name, fenced
//	                                            ┌─────────── Run ───────────┐
//	Open ─▶ Fence ─▶ Apply, Apply, … ─▶ -wal ─▶ │ checkpoint, restart, record │
//	          ▲                                 └────────────────────────────┘
//	          └── Unfence ─▶ WAL location from which capture starts
//
// Invariants:
//
//   - Readers see complete transactions, in order. The checksum that the database would have after a
//     transaction is verified before the transaction becomes visible. On a mismatch, readers keep the last
//     good state.
//   - While a Replica is fenced, it holds the write lock, and page 1 carries the fence mark, which makes
//     every SQLite client treat the file as read-only. The lock ends with the process; the mark persists.
//   - Fencing keeps writers out whatever state the files are in. If the mark cannot be committed to them,
//     their wal-index is revoked, and the caller treats them as replaced.
//   - The WAL restarts only when all of its frames are durable in the database file.
//
// # Durability
//
// Apply does not sync. Frames reach the disk when the WAL is fsynced: in [Replica.Sync], in a checkpoint,
// and whenever the position is recorded. A position is recorded in the following order, so that each step
// depends only on data that is already on disk:
//
//  1. Sync the log up to the position (the caller's SyncLog).
//  2. Sync the WAL. Together with the database file, which was synced before the WAL last restarted, it
//     holds all visible data.
//  3. Flush the checksum table at this position or a later one.
//  4. Write the position to the state file.
//
// After a crash the replica is therefore at the recorded position or later (see [Replica.Start]), and after
// a power loss it may even be ahead of the log. The caller applies everything from the recorded position to
// the end of the log as one transaction (see [Coalesce]), so that readers who have already seen part of it
// never see an older or mixed state. After a power loss the caller also verifies the file against the
// result.
//
// While the database is unfenced, applications write to it, which the state file records and Start reports.
// Only the log of the capturing node then describes the file's content.
//
// The state file applies only to the file that it was written for, so a replica that was replaced by
// another file starts without a position. After a clean shutdown the state file also holds the database
// file's modification time and size. If these have changed, a process has bypassed SQLite, or the replica
// was released (which an extended attribute indicates), or a reader has checkpointed the WAL.
//
// # What it does not do
//
// The package fetches no data, makes no decisions about roles, and does not store the log. It never
// replaces a database that other processes may have open. It rejects transactions with a different page
// size; such a replica must be recreated.
package apply
