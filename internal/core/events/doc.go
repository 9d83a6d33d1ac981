// Package events records a node's events in a numbered log that programs, the web page and the command line can
// follow.
//
//	node ──Add──▶ Log ─┬─ notable events: a ring buffer, written asynchronously to DATA-DIR/events.jsonl
//	                   └─ commits: a separate ring buffer, in memory only
//	                            │ Since(id): newer events, oldest first
//	                            ▼
//	                 any number of readers, each with its own cursor
//
// The log never waits for readers. A reader requests the events after the last one it received, and gets a gap
// indication if it has fallen too far behind. Adding an event never waits for the disk either, because that
// could delay fencing, which makes the databases read-only.
//
// IDs increase for the lifetime of the data directory, even across crashes of the node or its host. To ensure
// this, they are reserved on disk with an fsync, a few thousand at a time and well before they are needed. If
// the disk fails or stalls, IDs beyond the last reservation may be reused after a restart. IDs are local to a
// node: another node gives the same occurrence a different ID.
//
// A commit event reports the position that local readers of a database now see, so it supersedes the earlier
// ones. Each database's commit events are therefore coalesced to a few per second before they are added. They
// never evict events of other types, and do not survive a restart. All other events are called notable.
package events
