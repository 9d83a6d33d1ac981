// Package pagesum maintains the checksum table of a database: an 8-byte checksum for every page, held in memory
// and backed by a file. With the table, the database checksum after a transaction can be computed from the
// changed pages alone, and two databases can be compared without transferring their content.
//
//	       Begin ─▶ Update: Set, Checksum ─▶ Commit ─▶ Table (memory)
//	                └─ discarded: no effect            │ Flush(position)
//	                                                   ▼
//	file:  slot 0 │ slot 1 │ entry of page 1, 2, 3 …   (slots: position, size, CRC)
//
// The file starts with two headers, called slots. A flush writes the changed entries, syncs, overwrites the
// older slot, and syncs again. The newest valid slot therefore always names a position for which all entries
// reached the disk.
//
// After a crash, some entries may be newer than that position. The caller corrects this by replaying the
// transaction log from the position, which sets those entries again. Two rules follow:
//
//   - Flush only positions that are durable in the log.
//   - Flush immediately after the database gets content from outside the log, such as a full copy from another
//     node. The log does not contain those pages, so a replay cannot restore their checksums.
//
// To verify that the table and the log agree, compare [Table.Checksum] with the log's last checksum. If they
// differ, discard the table and scan the database.
//
// The checksum of a database, as the LTX file format defines it, is the XOR of its page checksums. Because CRCs
// are linear, the same change at the same offset in two pages cancels out. The database checksum therefore only
// guards against accidents. To compare two databases, package pull hashes the individual entries with SHA-256.
//
// This package does not read databases, and a table is not shared between processes.
package pagesum
