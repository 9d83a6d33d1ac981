// Package engine runs the SQL that people and programs send to a node. It is for the worker alone, a
// process that can be killed at any instant: one of its own package, [worker], starts and kills it.
//
//	node ── POST /run, a pipeline ──▶ Server ──▶ stream ──▶ conn ──▶ SQLite ──▶ the database's file
//
// To SQLite's locks the worker is one more application beside the file. It has the SQLite that
// mattn's package has compiled, and calls it directly: that package's driver makes times of what is in
// columns declared datetime, and years of text that is no time.
//
// Invariants:
//   - A connection lives as long as a request, or the transaction that it has left open. So nothing has
//     to be looked at anew when a file was replaced or a node has become primary.
//   - On a follower nothing is written: what would, or can't be prepared there, is for the primary, and is
//     done there from its beginning.
//   - A transaction that has ended without the client's word, by time or by SQLite, leaves its stream
//     refusing statements until the client rolls back: it would commit the rest one by one.
//   - What a statement may do is a list, so that a later SQLite opens nothing by itself.
//
// It knows nothing of nodes and of what a majority has.
package engine
