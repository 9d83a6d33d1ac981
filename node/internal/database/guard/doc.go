// Package guard is the small process that outlives its node: it closes the
// databases to writers when the node can't do it any more.
//
//	node ── Client ──▶ page (memfd): lease's end, epoch, databases open to writers
//	  │                  │   ▲
//	  │ pidfd: death     ▼   │ "fenced by the guard: epoch"
//	  └──────────────▶ guard ── mark, fsync ──▶ databases
//	                     └───── "fenced" ─────▶ voters, who then need not wait
//
// The node dies, or its lease runs out while a database is still open: then the
// guard fences what is open and tells the voters. While all is well it does
// nothing; the node itself opens and fences its databases.
//
// It must not be late: the margin later another node may open its copies. So as
// little as possible is left for that moment, and little of it waits for others:
//
//	a database opens     the guard opens its files
//	half of the lease    writers are kept out, by the write lock, if the node
//	                     stands still; behind a writer the guard queues
//	margin before        the same if it does not
//	lease's end          whatever is not locked yet is; nobody can write now
//	and a moment later   the mark, which can't be undone; fsync; the voters
//
// One thread does all of this up to the lock, with real-time priority and locked
// memory where that is permitted. Until the mark the node may renew its lease, and
// writers are let in again: they have waited as for any other writer. A guard that
// is late all the same, mostly since an application's transaction did not end, says so in its
// log, and in DATA-DIR/guard-late.json for the node's status and metrics.
//
// Invariants:
//   - A database is in the page before its fence is lifted, and until it is up
//     again, durable. What is not in the page the guard never touches.
//   - The databases of an only voter, whose lease ends never, are never fenced.
//   - Before the guard puts a mark it writes the epoch into the page, where it stays.
//     The node looks there while it holds a database's write lock and is about
//     to lift the fence, and lifts none in that epoch or below. So the guard's
//     word stands, whatever a node does that was stopped between any two
//     instructions and goes on.
//   - A node that holds a write lock past its lease's end is killed by the guard
//     if it is stopped, or if it does not come to its senses within another lease's
//     length: not before it was seen that it is this node that holds the lock.
//     A node that has reported the database as locked for lack of disk space is spared.
//   - Writers are kept out whatever state the files are in. If the mark cannot be
//     committed, the guard holds the write lock or revokes the wal-index, does not
//     report to the voters, and stays until the mark is written or the node takes over.
//
// The page is memory that both processes share; a description of the databases
// lies beside it in the same file. The node alone writes both, in two slots that
// take turns, so that its death at any instant leaves a whole one. The guard has
// three words of its own. They are the same program file, so that the layout
// needs a version only to turn a mistake into an error.
//
// The guard has a session of its own and, where the system lets it, a cgroup of
// its own. Where both processes are killed together (a container), the voters'
// wait for the end of their promises is what protects. It never waits for
// whoever reads its log.
//
// What it does not do: decide who is primary; open a database; keep a node alive.
package guard
