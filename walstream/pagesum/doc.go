// Package pagesum maintains the checksum table of a database: an 8-byte checksum for every page, held in
// memory and backed by a file. With the table, the database checksum after a transaction can be computed
// from the changed pages alone, and two databases can be compared without transferring their content.
//
//	       Begin ─▶ Update: Set, Checksum ─▶ Commit ─▶ Table (memory)
//	                └─ discarded: no effect            │ Flush(position)
//	                                                   ▼
//	file:  slot 0 │ slot 1 │ entry of page 1, 2, 3 …   (slots: position, size, CRC)
//
// A flush writes the changed blocks of entries, syncs, overwrites the older header slot, and syncs again.
// The newest valid slot therefore always names a position for which all entries reached the disk. After a
// crash, the entries of pages that changed after that position may already be newer. Replaying the log from
// the position corrects this, because it sets exactly those entries. Two rules follow:
//
//   - Flush only positions that are durable in the log.
//   - Flush immediately after the log is restarted at a new base, which has no pages to replay.
//
// To verify that the table and the log agree, compare [Table.Checksum] with the log's last checksum. If
// they differ, discard the table and scan the database.
//
// The checksum of a database, as LTX defines it, is the XOR of its page checksums. Because CRCs are linear,
// the same change at the same offset in two pages cancels out. The database checksum therefore only guards
// against accidents. To compare two databases, package pull hashes the individual entries with SHA-256.
//
// This package does not read databases, and a table is not shared between processes.
package pagesum
