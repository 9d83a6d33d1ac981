// Package txlog implements a node's on-disk transaction log. The log holds the transactions that the node
// captured or received, for all of its databases, in arrival order.
//
//	Append ─▶ write ─▶ 0000000000000007.log ◀─ Since, Records ─▶ apply, stream, archive
//	Sync ─▶ one fsync for all waiting callers
//
// The log is a series of files, called segments. Appends go to the newest, active segment. A full segment is
// sealed with a footer, which is an index of its content. Each segment starts with a file header and a roster.
// The roster holds, for each database, the header of the last transaction before the segment.
//
//	┌──────────────┐ ┌──────────────┐ ┌──────────────┐
//	│header, roster│ │header, roster│ │header, roster│
//	│records       │ │records       │ │records       │
//	│footer        │ │footer        │ │              │
//	└──────────────┘ └──────────────┘ └──────────────┘
//	  sealed           sealed           active
//
// All databases share the log, so one fsync covers them all. Records are stored in the wire format of package
// walstream; see [walstream.Encode]. A transaction consists of one or more records, which may be interleaved
// with those of other databases. It becomes visible once its last record is written.
//
// Two kinds of control frames appear between the records. A "mark" frame stores how far the log was durable
// when the frame was written. A "void" frame declares that a database's transactions after a given position are
// discarded.
//
// # Invariants
//
//   - The transactions of a database form a timeline: each starts at the position where the previous one ends.
//     Any other transaction is rejected.
//   - A crash never loses or changes data that Sync has covered. (This assumes that synced bytes survive a
//     crash while other bytes are being appended to the same sector.) Unsynced data may be missing or torn from
//     some point to the end, and Open truncates the log at that point. If a mark frame shows that the damaged
//     data was durable, Open returns a [CorruptError] instead.
//   - The log is append-only. Discarding a database's newest transactions appends a void frame. Segments are
//     deleted whole, oldest first. Apart from crash recovery, the only records ever truncated are those of an
//     incomplete transaction at the very end.
//   - A record's CRC is verified every time the record is read. [Log.Merged] rereads single pages, each with a CRC
//     of its own.
//   - A failed write leaves the log unchanged. After a failed fsync, the log rejects writes until it is
//     reopened, and Open rewrites everything that was not known to be durable. If the disk still lacks that data,
//     Open copies the segment to a new file.
//   - Open indexes a sealed segment from its footer, without reading its records. It scans the records of
//     segments without a valid footer, normally just the last one.
//
// While the workload consists of small, synced appends, the active segment is preallocated with zeros, which
// makes fsync faster. Open truncates these zeros.
//
// With [Options.WriteBehind], the end of the active segment stays in memory while the disk stalls.
//
// Package format defines the on-disk encoding, and package index tracks where each database's transactions are.
//
// Apart from the order of positions, this package knows nothing about epochs and elections. It does not apply,
// send or archive transactions.
package txlog
