// Package extension serves the requests of lsnode.so, the SQLite extension that applications load into their
// connections. Package native holds the extension itself, which needs only a C compiler to build.
//
//	application ── COMMIT ──▶ SQLite ── wal_hook ──▶ lsnode.so ──┐ "sync majority …"
//	                                                             ▼
//	                                           socket app.db-lsnode ──▶ Server ──▶ node
//	                                                             │
//	COMMIT returns ◀──────────────── "+BOOKMARK" or "-reason" ───┘
//
// The socket is next to the database file, and any user who can read that file can connect. There are no tokens
// and no configuration. The socket remains when the node stops: a socket without a listener means that commits
// cannot be confirmed, while a missing socket means that the database is not replicated. A node without --extension
// has no sockets, so it marks its databases instead, and their commits fail; see [Unserved].
//
// A bookmark is a string that identifies a commit. A request is one line, whose last word is a timeout in
// milliseconds:
//
//	sync majority|archive SINCE    waits until a quorum or the archive has the commits; returns a bookmark
//	wait BOOKMARK                  waits until local readers see the bookmark; returns it
//	bookmark                       returns the bookmark of the latest local commit
//	role                           returns this node's role, "primary" while it is writable
//	primary                        returns the primary's name, or nothing if it is unknown
//	exec BYTES                     runs a statement on the primary (see exec.go)
//
// For exec, BYTES bytes follow the request line, and the response line gives the length of the value that
// follows it. exec requires write permission on the database file.
//
// SINCE is the start time of the committing statement, in nanoseconds of CLOCK_MONOTONIC. If the node has lost
// and regained the primary role since then, the commit may be lost, and the request fails.
//
// # Promotions and forks
//
// For 0.1 s after a node becomes primary, a transaction that reads before it writes can still find the database
// read-only. For such transactions, the extension rechecks the file only ten times a second.
//
// A child process opens its own connection to the node.
package extension

//go:generate go run ./generate
