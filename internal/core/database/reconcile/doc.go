// Package reconcile compares a database file with the node's transaction log and decides how to bring the two
// into agreement. Package dbfile observes the file, calls [Decide], performs one step and observes again, until
// the result is [Proceed]:
//
//	Observation ──▶ Classify ──▶ Relation ──▶ Decide ──▶ Action ──▶ one durable step
//	     ▲                                                                │
//	     └────────────────────────────────────────────────────────────────┘
//
// [DecideFence] likewise chooses how to stop writers, from the node's [State] and the health of the files.
//
// The progress of a repair needs no record: after a crash at any step, the file is simply observed
// again. The table below lists the consequences for users.
//
// A repair overwrites data. If the cluster may lack that data, the node first saves a copy of the file, which
// is called quarantining it. A file is fenced if byte 18 of its header makes it read-only for applications.
//
// The decisions rest on three invariants:
//
//   - Applications cannot write to the node's fenced replica, so all of its commits came through the log. The
//     replica needs quarantining only if a failover discarded some of them. Any other file that has diverged
//     from the log is quarantined before it is changed.
//   - The WAL can prove that new commits belong to this database. Its salts and checksums must continue from
//     the last logged commit, and the pages that were already logged must be intact.
//   - A file is repaired only while no application can write to it.
//
// All functions are pure. The tests run them in a model of three nodes, for existing and new databases, against
// operator mistakes, applications, crashes and disk faults. They also disable rules one at a time to check that
// those rules are needed.
//
// The package does not read files, know about elections, or choose the source of a replica.
//
// # Decisions by role
//
// The actions are:
//
//   - fetch: the node downloads a new replica;
//   - capture: the node accepts the file's content and replicates it;
//   - repair: the node overwrites the wrong pages with correct ones from its log or from another node;
//   - quarantine: the node saves a copy of the file for your review;
//   - fail over: the node gives up the primary role, and then treats the file as a follower does;
//   - report: "lsnode status" shows the problem.
//
// In the table, the first row that matches the file applies:
//
//	File                        Follower or candidate       Primary                     Single voter
//	Missing                     fetch                       fail over                   restore at start, else
//	                                                                                      wait
//	Being modified              wait until unchanged for a  fail over                   wait
//	                              second
//	Unreadable                  rename to                   fail over                   report
//	                              app.db.replaced-TIME,
//	                              fetch
//	Matches the log             continue                    continue                    continue
//	Matches an earlier commit   catch up                    fail over                   capture
//	  in the log
//	Has all logged commits,     quarantine and repair, but  capture                     capture
//	  plus newer ones             capture if the node is
//	                              becoming primary
//	Damaged, no newer commits   repair                      fail over if possible,      report
//	                                                          else report
//	Anything else               quarantine and repair       fail over                   capture
//
// # Copied and overwritten files
//
//   - If lsnode renames a file to app.db.replaced-TIME, for example because it is unreadable, it renames the -wal to
//     app.db.replaced-TIME-wal.
//   - If a file stays empty for about four seconds, as in a stalled copy, lsnode renames it to app.db.replaced-TIME. A
//     program that still has the file open then writes to the renamed file.
//   - If you copy another database over a replica, lsnode quarantines the copy. A node that is stopping fences the file
//     before it exits, and exits with status 1 if it cannot.
//   - If you put an older file in place and commit to it, a cluster with several voters quarantines the file, because
//     it may lack commits that a sync has confirmed. That applies even if all nodes were stopped.
//   - If a former primary's file differs from its log in a way that lsnode cannot explain, a cluster with several
//     voters also quarantines the file. If that node had handed over the primary role before it stopped, the cluster
//     has all its commits, so lsnode repairs the file without saving a copy.
//
// # Writes while lsnode is not running
//
// To recognize a released file later, "lsnode release" writes a distinctive value to the change counter in SQLite's
// file header. If you copy another file over the released one, the copy lacks that value and is quarantined. If a page
// is damaged after the release, lsnode mistakes the damage for a commit, unless PRAGMA quick_check fails.
//
// If lsnode and its guard were both killed on the primary, the commits since then are in the -wal. The node retains the
// -wal while it waits for an election. However, it may empty a -wal that is larger than 4,000 pages, usually 16 MB,
// because a full disk may need that space.
//
// # If the only reachable replica has changed
//
// A node that is about to become primary may find that its file has changed while lsnode was not running. If the -wal
// is gone, the node cannot tell whether commits or a fault caused the change. If neither its log nor another node can
// repair the file, the node decides by the size of the change:
//
//   - One or two pages have changed, and the file's first page has not: The node becomes primary, reports the pages as
//     damaged and does not replicate them. Syncs fail. When another replica is reachable, the node hands over and
//     quarantines its file. If a commit writes one of those pages before then, the node steps down.
//   - More pages, but at most half of the file, and PRAGMA quick_check passes: The node replicates the change as one
//     transaction, and then accepts writes. If the file is really an older backup with new commits, the node does not
//     notice.
//   - Anything else: The node quarantines the file and waits for another replica.
//
// A voting archive that has the node's last commit counts as another replica: the node quarantines its file and repairs
// it from the archive.
package reconcile
