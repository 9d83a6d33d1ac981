// Package dbfile manages the local state of one database: its file, its table of page checksums, and their
// agreement with the node's transaction log. Package database uses it on both followers and primaries. It never
// contacts another node or the archive, and does not know which node is primary.
//
// To fence a file is to make it read-only for applications. To settle a database is to fence its file and bring
// the file and the log into agreement with the cluster's history. A node settles each database before it acts
// as follower or primary:
//
//	Open ──▶ Settle ──▶ fenced, at the end of the log ──▶ ApplyLogged, … (follower)
//	                        │
//	                        └──▶ Unfence ──▶ Resume ──▶ FenceHeld (primary)
//
// A follower then writes the primary's transactions to the file with ApplyLogged. A primary allows writes with
// Unfence, and starts reading commits from the WAL with Resume. When it steps down, it blocks writes again with
// FenceHeld.
//
// [Database.Settle] observes the file, asks package reconcile for the next step, performs it, and observes
// again. [Database.Fence] and the methods that close a database stop writers in the same way. Observations
// have no side effects. To change either, start here:
//
//	                  repairing                              stopping writers
//	observation       observe.go, inspector.go               fence.go, Database.health
//	decision          reconcile.Classify, reconcile.Decide   reconcile.DecideFence
//	steps             steps.go, logged.go, quarantine.go     fence.go, revoked.go, pathhold.go
//	state             [reconcile.State] in memory; record.go and [apply.Record] on disk
//
// Two rules hold whatever path led to them:
//
//   - A primary's page checksums add up to its log's checksum before it accepts a write ([Database.LogAccepted]).
//     Capture checks that again for every sync. A single voter is never fenced, so it logs the difference in
//     [Database.Resume].
//   - A replica that is intact but disagrees with the primary is quarantined before it is repaired
//     ([Database.BeginRepair]).
//
// If a file has data that the cluster lacks, a copy is saved in the quarantine directory before the file is
// changed. An existing file becomes a new database's initial content only if a primary calls [Database.Adopt].
//
// State that does not need the database's content mutex has types of its own: [History] reads the log, [LossWarning]
// reports lost commits, [Modes] sets permissions, [Pacer] slows background reads, [Handover] remembers a switchover, and
// [RunningCapture] publishes the capture. [DiskCheck] finds writes that have failed. [SoleWAL] saves a single voter's
// removed WAL with walRescue, and records the files' state at a stop in stopStamps. [Reclaim] truncates a single voter's WAL
// that leaves no room for the log.
//
// [Location] handles the files by name, [Pinned] removes only a file that was examined, and [Move] tracks a move to another
// path. relinkedFile removes the WAL of a file that a changed link has left behind. Package longread keeps a snapshot
// readable during an upload.
// The package also provides [Gate], which rejects an old primary's transactions once an election has begun;
// [Progress], which tracks a database's position, state and lag; and [Report], which lists damaged pages.
//
// # A WAL that fills the disk
//
// When its log has had no room for three seconds, a single voter checkpoints and truncates the WAL. It then scans the
// database, and logs the missing commits as one transaction. Applications keep their connections, but syncs fail until
// the scan ends. The node truncates the WAL only if:
//
//   - the WAL is intact, at its path, and on the log's volume;
//   - no page of the database file was changed outside SQLite, because the scan would replicate that damage;
//   - no read transaction uses the WAL;
//   - the database file has room to grow by the WAL's new pages, which plain SQLite needs too;
//   - the WAL has at least 1 MiB, and the volume then has room for the missing commits and another 1 MiB.
//
// Each attempt reads the whole database, so the node waits longer after each. If another program takes the freed space
// first, the commits stay in the database file, and the node repeats the scan until they fit. If you copy a backup over
// the file meanwhile, the node accepts it with a warning. It can miss that warning if an application has committed or
// checkpointed since the last scan began, or if lsnode restarts first.
//
// # Background reads
//
// If the primary's disk delivers less than about 30 MB/s, the reads of a whole database use small requests and rest in
// between, so that commits stay fast. The delay is limited to about 4 s for every 4 MiB, so a snapshot also completes
// on a disk that is always busy.
//
// After a clean stop, a replica needs no scan, even if applications have read it since.
//
// # After a failed fsync
//
// After a kill or a failed fsync, lsnode compares its files with the disk before a sync relies on them. If
// they agree, it changes nothing and waits for no application.
//
//   - If the disk lacks part of the transaction log: The starting node copies the affected segment to a new file. If
//     Linux has already discarded the data, the node verifies each replica that is ahead of the log.
//   - If the disk lacks part of the primary's -wal: The node captures all commits, checkpoints the -wal and truncates
//     it. A long transaction delays that, and each attempt briefly blocks writers.
//   - If the disk lacks part of a follower's database file or -wal: The node logs a warning, and verifies the replica
//     after the next reboot. Its confirmations rely only on its log.
//
// # Idle databases
//
// A switchover only spot-checks a database that had no commit, so its reads do not grow with that database's size. A
// primary that was killed may still read its databases in full after the restart.
//
// # A removed WAL
//
// If the -wal or -shm is removed, or the two no longer match, a primary fails over. lsnode locks out all connections,
// quarantines the content that is still readable, and repairs the replica. Commits that a sync has confirmed are safe.
// Of the others, two kinds are lost without reaching the quarantine:
//
//   - commits that existed only in the -wal, if it was truncated, or if it was removed while lsnode was stopped;
//   - commits of a connection that was opened after the -shm was removed, and before the primary stepped down.
//
// A running single voter recovers by itself:
//
//   - If the -wal was removed, the node still has it open, and copies its pages into the database file. The disk needs
//     room for that file's growth. The node first saves the pages in a new -wal. If those do not fit, it copies without
//     that protection, except on Btrfs and ZFS. A crash during such a copy can corrupt the file.
//   - If the disk has no room for that growth, the node keeps the removed file open and retries. Applications stay
//     locked out, and "lsnode health --cluster" fails. Stop the application, not lsnode. Once no reader is left, the
//     node frees the file's superseded frames. If that is not enough, free other space. A backup that you put in place
//     ends the retries, and becomes the database. A stopping node tries once more, and exits with status 1 if it cannot
//     save the commits. If the node is killed instead, the file loses them, and the next start warns. The warning needs
//     an empty marker file in the data directory, which the node creates when the recovery begins, a few seconds after
//     the removal.
//   - If a truncation has destroyed only frames that were already checkpointed, every commit stays in the database.
//   - Otherwise, or if the copy fails, the node restores the commits from its transaction log.
//
// In the last case, readable commits that the log lacks go to the quarantine. The log may lack pages that the restore
// needs. The node then continues from the file, which can lack even confirmed commits. Its status warns of that, and
// shows the rollback command that recovers them from the archive.
//
// # When a single voter stops
//
// With an archive, a single voter uploads its last commits, including those of databases that were created just before
// the stop. If it cannot finish reading such a database in time, it uploads the others and exits with status 1. A file
// that it has never replicated and cannot open, for example because an import has locked it, only causes a warning in
// the log.
//
// After its last upload, a single voter checkpoints and empties each -wal, as SQLite's last connection would. The
// database file alone then has all commits. This step never fails the stop. A -wal keeps its content if:
//
//   - an application has the database open, or has made a commit that the node has not logged;
//   - the disk is failing, or has no room for the checkpoint;
//   - the node has already spent two seconds on other databases.
//
// If the database file changes while the node is stopped, even through chown or chmod, the next start must scan the
// whole database. A reboot can require a scan too. Applications can write to the file during a scan, but the proxy
// holds write requests until it ends. A scan treats every changed page as a commit, even a damaged one, unless PRAGMA
// quick_check fails.
//
// If a -wal keeps commits that the database file lacks, the node records that. If that -wal is gone at the next start
// and the database file is unchanged, the status warns of lost commits. Unless the file matches a commit in the log,
// the loss goes unnoticed if:
//
//   - the database file has changed since the stop, through cp, chown, chmod or a checkpoint, which also runs when an
//     application writes and then closes the database;
//   - the node was killed, or a checkpoint was running at the stop;
//   - the record is missing, for example after a power failure, or because the file system's timestamps count whole
//     seconds.
//
// There is never a warning about commits that the node had not logged.
package dbfile
