// Package capture reads the commits of a primary's database from its WAL and ships them as transactions that
// hold the newest image of each changed page.
//
//	application ──▶ -wal, -shm ──▶ Capture ──▶ Txn ──▶ Sink
//	                    ▲             │  woken by inotify (Watcher) and a 1 s poll
//	                    │             ├─ walHold        the read lock that pins the WAL
//	                    │             ├─ reader, batch  frames ─▶ newest pages
//	                    └─────────────┴─ checkpointer   keeps the WAL short
//
//	New ─▶ Resume ─────────────▶ Run … Run ─▶ Close
//	         └─ discontinuous: Rebase ─┘  ├─ Drain     ships everything, blocks writers
//	                                      └─ Snapshot  a position, its pages, its checksum table
//
// Invariants:
//
//   - No commit is missed. From Resume or Rebase until Close, Capture holds one of SQLite's read locks, as an
//     OFD lock and without a read transaction. Normally it holds a lock whose read mark is unused, which
//     prevents a WAL restart but lets checkpoints copy every frame. Once everything is captured and
//     checkpointed, it holds read lock 0 instead. The WAL can then restart once, but no new frame can be
//     checkpointed, so it cannot restart again. Each lock is acquired before the previous one is released. An
//     idle Capture has no SQLite connection open.
//   - Only the wal-index determines what is committed. A commit frame beyond its MaxFrame may never take
//     effect.
//   - If the Sink fails, the position, WAL location and checksum table do not change.
//   - On start, capture either proves that the WAL continues where the log ends, or finds the difference by
//     page checksums. If neither is possible, it returns an error.
//   - Capture's read lock does not stall the application's checkpoints. Capture switches to read lock 0 as soon
//     as every frame has been copied.
//
// # SQLite behavior that shaped the design
//
//   - The wal-index is updated after the last file write, and therefore after the last inotify event. The delay
//     is the fsync of the WAL (synchronous=FULL) or of the database (checkpoints). Instead of searching for
//     commit frames beyond MaxFrame, capture tests whether the write lock or checkpoint lock is held
//     (F_OFD_GETLK disturbs no one), and polls rapidly while it is.
//   - A read transaction would also pin the WAL, but checkpoints stop at its read mark. With an application
//     that commits continuously, that mark is always one commit behind, so the application's checkpoints would
//     never complete, and beyond 1,000 frames each of its commits would attempt one. With an unused mark they
//     complete, and the WAL can restart if capture switches to read lock 0 before the next commit. Capture
//     spins on the wal-index to catch that moment, using the CPU that the application leaves idle while it
//     waits for the disk.
//   - During a bulk load the WAL is long after every commit, so the application checkpoints each time and waits
//     for two fsyncs. SQLite skips that checkpoint if another process holds the checkpoint lock. Capture
//     therefore holds the lock during a bulk load and runs the checkpoints itself. If the WAL still grows too
//     long, capture releases the lock so that the application checkpoints too.
//   - A checkpoint that has copied every frame still holds read lock 0 for a moment.
//   - FULL, RESTART and TRUNCATE checkpoints wait for readers whose marks limit the copying. A lock with an
//     unused mark does not limit it.
//   - Those checkpoints hold the write lock while they wait for readers. Code that waits for the write lock
//     must therefore hold no read lock, or must keep switching read locks while it waits (blockWritersLocked).
//   - With several continuous writers, the WAL may never be fully checkpointed. Capture therefore blocks
//     writers briefly to complete a checkpoint, and limits the fraction of time that it does so. The last few
//     frames must be synced while writers are blocked, because the WAL may restart only when the database file
//     is durable. All other frames are synced beforehand.
//   - The kernel tears down a one-shot inotify watch (IN_ONESHOT) inside the application's write, which slows
//     its commits by up to a quarter at a few hundred per second. Watches therefore persist. A watch is muted
//     only if its file keeps reporting writes, because muting takes two system calls with a path lookup and
//     would add 80 µs to the lag of an isolated commit.
//   - An empty WAL proves nothing about continuity. Every database has one, with zero salts, after its last
//     connection closes.
//
// # Writes that bypass SQLite
//
// Capture detects such writes in three ways. It watches for changes to the database file that no checkpoint
// explains, checks the pages that new commits replace, and samples other pages. It returns the differing pages
// in a [*Rewritten] error. The caller can accept them with [Capture.Ignore].
//
// The package does not open or close the database, decide how to handle such differences, make the database
// read-only, or know about other nodes.
package capture
