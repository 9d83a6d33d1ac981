// Package apply maintains a live replica of a database. It writes transactions into the replica's WAL as
// SQLite's own writer would, while any SQLite client on the host reads the replica.
//
// The package also fences a database, which means making it read-only for all SQLite clients. To do so, it
// takes the write lock and sets a read-only flag in the database header. The lock ends with the process, but
// the flag persists. Unfencing makes the database writable again.
//
// The diagram shows the order of the calls. The Run method works in the background: it checkpoints the WAL,
// restarts it to keep it short, and saves the replica's position.
//
//	Create ─▶ a new replica, built under a temporary name, fenced
//	                                            ┌──────────── Run ────────────┐
//	Open ─▶ Fence ─▶ Apply, Apply, … ─▶ -wal ─▶ │ checkpoint, restart, save   │
//	          ▲                                 └─────────────────────────────┘
//	          └── Unfence ─▶ WAL location at which the applications' commits start
//
// Invariants:
//
//   - Readers see complete transactions, in order. A transaction becomes visible only if it gives the database
//     the expected checksum. On a mismatch, readers keep the last good state.
//   - A fenced Replica holds the write lock, except during a client's checkpoint, and page 1 has the read-only
//     flag. It also raises the signal of package fencesignal.
//   - Fencing keeps writers out even if the files are too damaged to set the flag. In that case it invalidates
//     the wal-index in the -shm file, which locks out all clients. The caller must then treat the files as if
//     they had been replaced.
//   - The WAL restarts only when all of its frames are durable in the database file.
//
// # Durability
//
// Each replica has a small state file that records its position. The caller also keeps a log of the
// transactions.
//
// Apply does not fsync. The WAL is fsynced in [Replica.Sync], in a checkpoint, and before a new position is
// saved in the state file. Saving a position takes four steps. Their order ensures that the saved position
// refers only to data that is already on disk:
//
//  1. Sync the caller's transaction log up to the position (Config.SyncLog).
//  2. Sync the WAL. The database file was synced before the WAL last restarted, so all visible data is now on
//     disk.
//  3. Flush the table of page checksums. Apply may have run in the meantime, so the table may be ahead of the
//     position. The log is synced again first, so that the table on disk is never ahead of the log.
//  4. Write the position to the state file.
//
// After a crash the replica is therefore at the saved position or later (see [Replica.Start]). The caller takes
// the logged transactions after the saved position, merges them with [Coalesce], and applies the result. The
// replica may already contain some of them, so applying them one by one could show readers an older or mixed
// state. After a power loss the replica may even be ahead of the log, so the caller also verifies the file's
// content.
//
// The state file also records that the database was unfenced, and Start reports this. Applications may then
// have written to the file, so the saved position no longer describes it. The caller must consult its own
// transaction log, in which it captured those commits. Until it has called [Replica.Settle] or [Replica.Forget], Run
// restarts the WAL only to truncate it.
//
// The state file applies only to the file that it was written for. A replica that was replaced by another file
// starts without a position.
//
// After a clean shutdown the state file also holds the database file's modification time and size. If either
// differs at the next start, the file's content must be verified. The possible causes are:
//
//   - A process wrote to the file without using SQLite.
//   - [Release] turned the replica into an ordinary writable database. [Replica.Released] detects this case.
//   - A reader checkpointed the WAL.
//
// # What it does not do
//
// The package fetches no data, does not decide which node is the primary, and does not store the transaction
// log. It never replaces a database that has content, because other processes may have it open. It rejects
// transactions with a different page size; such a replica must be recreated.
package apply
