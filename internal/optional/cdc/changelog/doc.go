// Package changelog maintains a durable log of the row changes in a database. An event in it is never
// retracted.
//
//	transaction log ── committed only ──▶ Feed ── events ──▶ change log ──▶ readers
//	                                      │ ▲
//	                            new pages ▼ │ old pages
//	                                  private copy
//
// The node's transaction log holds page images. A [Feed] derives row changes by comparing them with the
// previous pages (see package rows), which it reads from a private copy of the database. The copy is always at
// exactly the position up to which events exist. The feed reads only transactions that are durable on a quorum,
// so no failover can undo an event.
//
// # Durability order
//
//  1. The events of a batch of transactions are synced to the change log.
//  2. Their pages are written to the private copy.
//  3. Periodically the copy is synced, and then its position is recorded in a checkpoint file.
//
// After a crash, the feed replays pages from the transaction log into the copy, from the checkpoint to the end
// of the change log. Replay is idempotent because it writes full page images. Events lost from the tail of the
// change log are regenerated. Every node generates the same bytes from the same transaction.
//
// # Gaps
//
// If the transaction log was truncated or no longer continues from the feed's position, the feed compares the
// copy with the current database and records the difference as one merged transaction. If that fails too, the
// change log is reset: readers get a [Begin] event and then all rows.
//
// # Snapshots
//
// A snapshot sends all existing rows to a reader. The rows come from the private copy in chunks, between
// transactions, interleaved with the changes. Event IDs carry the snapshot's progress, so an interrupted
// snapshot can resume on any node.
//
// A snapshot reads a table in rowid order. Suppose it has reached rowid 50, and a transaction moves row 60 to
// rowid 10. The snapshot then rewinds, so that it does not miss the row.
//
// A backfill is a snapshot of some tables only, without a [Begin] event. A reader can request one with
// [WithBackfill]. A reader also gets one if a table is renamed and only the new name matches the reader's
// [Filter]. A backfill does not interrupt the events of a table that the reader already follows.
package changelog
