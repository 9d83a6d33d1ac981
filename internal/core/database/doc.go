// Package database replicates a single database, either as a follower or as the primary. The caller supplies
// the location of the primary ([Upstream]) or this node's right to write ([Session]).
//
//	                Open ── Settle ──▶ read-only, at the end of the log
//	                                    │
//	as follower ──── Follower.Run ◀─────┴─────▶ Primary.Run ──── as primary
//
// The Settle method makes the file read-only and brings it up to date with this node's transaction log.
//
// A follower then applies the transactions that the primary publishes, and fetches any that it misses. It also
// creates or repairs its replica when necessary. A primary reads new commits from the WAL, appends them to its
// log and publishes them.
//
// A new replica is copied from the nearest node that is fast enough (sources.go). While a follower catches up, it
// queues live transactions instead of pulling them too, and unsubscribes from a database whose queue is full. A
// read replica fetches only the newest image of each page if the missing transactions are at least a quarter and 32
// kB larger. The primary reads those images from its log, so a slow replica does not make its WAL grow. If a delta
// fails its checksum, the replica counts a gap and fetches whole pages.
//
// Only one role drives a [Database] at a time, but snapshots for other nodes may be taken concurrently.
// Operations that need only the local file and log are in package dbfile and are shared by both roles. The
// documentation of node/internal/daemon describes what is made durable, and in which order. This package does not
// take part in elections.
//
// # WAL frames without checksums
//
// SQLite before 3.50 can write commits to the -wal without their checksums. When SQLite next recovers the -wal, as
// after a crash, it drops those commits. lsnode therefore adds the missing checksums. If a single voter dies before
// it has done so, its guard adds them. The guard's fence survives the recovery of such a -wal.
//
// If both are killed, lsnode restores the dropped commits at its next start, provided that:
//
//   - the commits are in the node's transaction log,
//   - the -wal still holds them, and
//   - nothing was committed since.
//
// Otherwise the database continues without those commits, and lsnode reports a replaced file. The loss goes
// unreported only if the node had not read the commits yet, or if a power failure has also erased the node's record
// of them.
//
// # The record of a single voter's stop
//
// After its last upload, a single voter checkpoints and empties each -wal.
//
// The node records the state of the emptied files. At its next start, it reads new commits from the -wal. It must
// scan the whole database instead if:
//
//   - the database file has changed, for example through a checkpoint, cp, chown or chmod;
//   - the host has rebooted, and the -wal was written or deleted since the stop;
//   - the record is missing, for example after a power failure, or because the file system's timestamps count whole
//     seconds.
package database
