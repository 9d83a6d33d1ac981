// Package capture reads the commits of a primary's database from its WAL and ships them as transactions that
// hold the newest image of each changed page. The first diagram shows the data flow and the components of a
// Capture. The second shows the order of the calls.
//
//	application ──▶ -wal, -shm ──▶ Capture ──▶ Txn ──▶ Sink
//	                    ▲             │  woken by inotify (Watcher) and a 1 s poll
//	                    │             ├─ walHold        the read lock that pins the WAL
//	                    │             ├─ reader, batch  frames ─▶ newest pages
//	                    └─────────────┴─ checkpointer   keeps the WAL short, by the rules in decide.go
//
//	New ─▶ Resume ─────────────▶ Run … Run ─▶ Close
//	         └─ discontinuous: Rebase ─┘  ├─ Drain     ships everything, blocks writers
//	                                      └─ Snapshot  a position, its pages, its checksum table
//
// # Read locks
//
// When the WAL restarts, SQLite overwrites its frames. Capture must read them first, so it controls restarts
// with SQLite's read locks. Each read lock has a read mark, a frame number beyond which checkpoints may not
// copy. Capture uses two kinds of lock:
//
//   - Normally it holds a lock whose mark has the special value "unused", which sets no limit. This lock
//     prevents a restart, but lets checkpoints copy every frame. The limiter type describes two exceptions.
//   - Once every frame is captured and checkpointed, it holds read lock 0 instead. This lock allows a restart,
//     but blocks checkpoints. The WAL can therefore restart only once: the new frames must be checkpointed
//     before another restart can overwrite them.
//
// Capture takes these locks directly, as OFD locks, without a read transaction. An idle Capture has no SQLite
// connection open.
//
// # Invariants
//
//   - No commit is missed. From Resume or Rebase until Close, Capture always holds a read lock. It acquires
//     each lock before it releases the previous one.
//   - Only the wal-index determines what is committed. A commit frame beyond its MaxFrame may never take
//     effect.
//   - If the Sink fails, the position, WAL location and checksum table do not change.
//   - On start, capture either proves that the WAL continues where the log ends, or finds the difference by
//     page checksums. If neither is possible, it returns an error.
//   - SQLite records no commit times. A transaction is marked as dated only if it was read promptly; see the
//     promptness type.
//   - Capture's read lock does not stall the application's checkpoints. Capture switches to read lock 0 as soon
//     as every frame has been copied.
//   - Capture takes the write lock only while no transaction is open. The exceptions are Drain, and a Flush that
//     must add missing WAL checksums during a long transaction.
//
// # Effect on applications
//
// SQLite does not wait for the write lock in a transaction that has read, and never waits for the checkpoint lock.
// A healthy primary therefore takes the write lock only to restart or shrink the WAL, to add missing frame
// checksums, and for a switchover, shutdown or rollback. It holds the checkpoint lock for a few system calls before
// and after copying, and while shrinking the WAL. Capture reads the WAL at most about once per millisecond.
//
// # SQLite behavior that shaped the design
//
// A commit or checkpoint first writes a file, which triggers an inotify event. It may then wait for an fsync
// before it updates the wal-index, and that update triggers no event. Capture therefore polls rapidly while the
// write lock or checkpoint lock is held. It tests those locks with F_OFD_GETLK, which does not disturb their
// holder.
//
// An ordinary read transaction would also prevent a restart, but checkpoints would stop at its read mark. If
// the application commits continuously, that mark is always one commit behind. Checkpoints would never
// complete, and beyond 1,000 frames every commit would attempt one.
//
// Capture's read lock has the mark "unused" instead, so checkpoints complete. The WAL can then restart, but
// only if capture switches to read lock 0 before the next commit. Capture spins on the wal-index to catch that
// moment. This uses CPU time that the application leaves idle while it waits for the disk.
//
// A checkpoint keeps read lock 0 for a moment after it has copied the last frame. Capture's switch to that lock
// can therefore fail, and is retried.
//
// FULL, RESTART and TRUNCATE checkpoints wait for readers whose marks limit the copying. The mark "unused" sets
// no such limit. These checkpoints hold the write lock while they wait. Code that waits for the write lock must
// therefore hold no read lock, or keep switching read locks (see blockWritersLocked).
//
// If capture misses that moment, or the writers leave none, the WAL grows. From Config.ForceFrames on, capture delays
// new transactions while it completes a checkpoint, and limits the fraction of time that it does so. See the gate and
// pause types.
//
// The kernel removes a one-shot inotify watch inside the application's write call. At a few hundred commits per
// second, that slows commits by up to a quarter. Capture therefore uses persistent watches. During a burst of
// writes, it removes write events from the watch's inotify mask. It leaves the mask alone for an isolated
// commit, because changing the mask would add 80 µs to that commit's lag.
//
// An empty WAL does not prove that no commit was missed. Every database has an empty WAL, with zero salts,
// after its last connection closes. Only the caller can supply that proof, through Config.FileAtStart.
//
// # Writes that bypass SQLite
//
// Capture detects such writes in three ways. It watches for changes to the database file that no checkpoint
// explains, checks the pages that new commits replace, and samples other pages. It returns the differing pages
// in a [*Rewritten] error. The caller can accept them with [Capture.Ignore].
//
// The package does not open or close the database, decide how to handle such differences, make the database
// read-only, or know about other nodes.
//
// # Pauses
//
// These are the only cases in which capture pauses transactions:
//
//   - The WAL keeps growing beyond 48 MiB, or beyond 12 MiB during the first backup: Transactions wait for one
//     checkpoint, at most 1 s.
//   - lsnode truncates a WAL of over 8 MiB to free disk space: Transactions wait for the truncation, at most 7 s. If
//     the WAL exceeds 96 MiB, they also wait for a checkpoint.
//   - A commit lacks its WAL checksums, because of a rare bug in SQLite before 3.50: Transactions wait until lsnode has
//     added the checksums.
//
// 48 MiB is not a hard limit. A long read or a large transaction grows the WAL further, and fast writers can add
// another 96 MiB before checkpoints catch up.
//
// If a single voter and its guard are both killed before they have added those checksums, the affected commits can be
// lost. lsnode then usually reports a replaced file.
//
// The primary sometimes holds the write lock briefly, for example during a checkpoint. If a user pressed Ctrl-Z at that
// moment, the application would hang. A timer therefore sends lsnode the signal to continue. The timer cannot overcome
// a debugger or a frozen cgroup.
package capture
