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
// documentation of package node describes what is made durable, and in which order. This package does not take
// part in elections.
package database
