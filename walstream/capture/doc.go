// Package capture reads the commits of a primary's database out of its WAL, and
// ships them as transactions: whole pages, the newest image of each.
//
//	application ──▶ -wal, -shm ──▶ Capture ──▶ Txn ──▶ Sink
//	                    ▲             │ wakes: inotify (Watcher), 1 s poll
//	                    │             ├─ walHold       which read lock holds the WAL
//	                    │             ├─ reader, batch frames ─▶ newest pages
//	                    └─────────────┴─ checkpointer  keeps the WAL short
//
//	New ─▶ Resume ─────────────▶ Run … Run ─▶ Close
//	         └─ discontinuous: Rebase ─┘  ├─ Drain     everything shipped, writers held
//	                                      └─ Snapshot  a position, its pages, its table
//
// Invariants:
//
//   - No commit is missed. Capture always holds one of two kinds of SQLite's read
//     locks, as OFD locks and without a read: one whose mark nobody uses, so that the
//     WAL can't restart, while all of it can be copied; or, once everything is captured
//     and copied, lock 0, so that the WAL may restart once but none of its new frames
//     can be copied, and so it can't restart again. The next lock is taken before the
//     last one ends. At rest no SQLite connection is open.
//   - Nothing counts as committed that the wal-index does not say is: a commit
//     frame beyond its MaxFrame may never count.
//   - If the Sink fails, position, place and table stand where they stood.
//   - A start proves that the WAL continues where the log ends, or finds the
//     difference with the page checksums. Where neither is possible it is an error.
//   - A checkpoint of the application is not kept waiting: capture moves on to
//     lock 0 as soon as all is copied.
//
// What was found out about SQLite and shaped this:
//
//   - The wal-index moves after the last write to a file, so after the last
//     notification: by the fsync of the WAL (synchronous=FULL), or of the database
//     (checkpoints). Rather than to look for commit frames beyond MaxFrame, capture
//     asks who holds the write lock or the checkpoint lock (F_OFD_GETLK costs no
//     one anything), and looks again soon as long as somebody does.
//   - A read would do what a read lock does, but copying stops at its mark. Beside an
//     application that commits without a pause that is always a commit behind, so its
//     own checkpoints never came to their end, and from 1,000 frames on each of its
//     commits tries one. Now the WAL may restart at the moment when such a checkpoint
//     has ended, if capture moves to lock 0 before the next commit: so it watches
//     the wal-index for that moment, on the processor that the application does not
//     use while it waits for the disk.
//   - Whoever commits large transactions one after the other finds the WAL long each time,
//     and checkpoints itself, which waits for the disk twice. SQLite leaves that out while
//     somebody has the checkpoint lock: so capture keeps that during a load, until the WAL
//     has become long and the application pays its share.
//   - When a checkpoint has copied everything, it still has lock 0 for a moment.
//   - FULL, RESTART and TRUNCATE checkpoints wait for a reader whose mark is in their
//     way. There is none with a lock whose mark nobody uses.
//   - Those checkpoints hold the write lock while they wait for readers. So nobody
//     who waits for the write lock may hold a read lock, or else has to go on
//     handing over meanwhile (holdWritersLocked).
//   - Where several write without a pause, there may never be a moment with nothing left
//     to copy. So one is made, with writers held for a bounded share of the time. The
//     sync of the last few frames has to happen while they are: a WAL may only restart
//     when the database file is durable. All others happen before.
//   - A one-shot inotify watch (IN_ONESHOT) is taken apart in the application's own
//     write, which makes its commits up to a quarter slower at some hundred a second.
//     So a watch stays. It is told to be quiet only if its file goes on telling of
//     writes: that takes two system calls with a path, 80 µs of a lone commit's lag.
//   - An empty WAL proves nothing: after the last connection is gone, every
//     database has one, and its salts are 0.
//
// Content that is changed past SQLite is noticed by a write to the database file that no
// checkpoint has made, by the pages that new commits replace, and by samples; then it says which ones
// differ, to everybody who asks, until they are ignored. It does not open or close the database, decide
// what a difference means, write a mark, or know of other nodes.
package capture
