// Package oracle records, outside the database, which transactions were committed to it.
//
// A writer logs its intent before COMMIT and the outcome afterwards. Each entry is a single write to an
// append-only file, so the log stays usable if the writer is killed at any moment:
//
//	W worker       the following entries belong to this writer
//	I seq crc at   about to commit row (worker, seq), whose payload has this CRC-32
//	C seq at       COMMIT returned without error
//	A seq          the transaction was rolled back
//	D seq          lsnode reported that the commit was lost in a failover
//	S seq at       a sync after COMMIT was acknowledged; the row must never be lost
//
// The optional "at" is the time on the writer's clock. An intent without an outcome is in doubt: the row
// may or may not exist.
//
// After a test, each database's "register" table is compared with the logs row by row. This detects what
// PRAGMA integrity_check cannot: missing commits, rows that were never committed, and rows with the wrong
// content.
package oracle
