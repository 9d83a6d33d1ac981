// Package txlog implements a node's on-disk transaction log. The log holds the transactions that the node
// captured or received, for all of its databases, in arrival order.
//
//	Append ─▶ write ─▶ 0000000000000007.log ◀─ Since, Records ─▶ apply, stream, archive
//	Sync ─▶ one fsync for all waiting callers
//
//	┌────────────┐ ┌────────────┐ ┌────────────┐
//	│head, roster│ │head, roster│ │head, roster│   roster: the last header of each
//	│records     │ │records     │ │records     │   database before the segment
//	│footer      │ │footer      │ │            │   footer: index of the segment
//	└────────────┘ └────────────┘ └────────────┘
//	  sealed         sealed         active
//
// All databases share the log, so one fsync covers them all. Records are stored in the wire format of
// package walstream; see [walstream.Encode]. A transaction consists of one or more records, which may be
// interleaved with those of other databases. It becomes visible once its last record is written.
//
// # Invariants
//
//   - The transactions of a database form a timeline: each starts at the position where the previous one
//     ends. Any other transaction is rejected.
//   - A crash never loses or changes data that Sync has covered. Unsynced data may be missing or torn from
//     some point to the end, and Open truncates the log at that point. Mark frames record how far the log
//     was durable: damage before a mark's location is a [CorruptError] and is never truncated silently.
//     (This assumes that synced bytes survive a crash while other bytes are being appended to the same
//     sector.)
//   - The log is append-only. A database's tail is discarded by appending a void frame. Segments are
//     deleted whole, oldest first. Only an incomplete transaction at the very end is ever truncated.
//   - A record's CRC is verified every time the record is read.
//   - A failed write leaves the log unchanged. After a failed fsync, the log rejects writes until it is
//     reopened, and Open rewrites everything that was not known to be durable.
//   - Open reads only the footers of sealed segments. It scans the records of segments without a valid
//     footer, normally just the last one.
//
// While the workload consists of small, synced appends, the active segment is preallocated with zeros; see
// preallocator. Open truncates these zeros.
//
// Package format defines the on-disk encoding, and package index tracks where each database's transactions
// are.
//
// Apart from the order of positions, this package knows nothing about epochs and elections. It does not
// apply, send or archive transactions.
package txlog
