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
package reconcile
