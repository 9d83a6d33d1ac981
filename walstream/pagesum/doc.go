// Package pagesum maintains the checksum table of a database: an 8-byte checksum for every page, held in memory
// and backed by a file. With the table, the database checksum after a transaction can be computed from the
// changed pages alone, and two databases can be compared without transferring their content.
//
//	       Begin ─▶ Update: Set, Checksum ─▶ Commit ─▶ Table (memory)
//	                └─ discarded: no effect            │ Flush(position)
//	                                                   ▼
//	file:  slot 0 │ slot 1 │ entry of page 1, 2, 3 …   (slots: position, size, CRC)
//
// The file starts with two headers, called slots. Each slot records a position, which identifies a transaction.
// A flush first writes and syncs the changed checksums, and only then overwrites and syncs the older slot. The
// file therefore has all changes up to the position in the newest valid slot.
//
// After a crash, the file may also have some later changes. The caller corrects this by replaying the
// transaction log from the recorded position. Two rules follow:
//
//   - Flush a transaction's checksums only after the transaction is durable in the log.
//   - Flush immediately after the database gets content from outside the log, such as a full copy from another
//     node. The log does not contain those pages, so a replay cannot restore their checksums.
//
// To verify that the table and the log agree, compare [Table.Checksum] with the log's last checksum. If they
// differ, discard the table and scan the database.
//
// The checksum of a database is the XOR of its page checksums, as in the LTX file format. It only guards
// against accidents, because identical changes to two pages cancel out. To compare two databases, package pull
// uses SHA-256 hashes of the page checksums instead. lsnode relies on the database's checksum alone if the page checksums
// were lost, and when it compares the hosts' existing files.
//
// This package does not read databases, and a table is not shared between processes.
package pagesum
