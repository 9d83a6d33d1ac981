// Package walstream defines the core types of the replication data path: transactions, positions,
// checksums, and the record format in which transactions are logged and sent. Its subpackages implement the
// data path:
//
//	            primary                                       followers
//	SQLite -wal ── capture ──▶ Txn ─┬▶ stream (NATS) ──▶ Txn ──▶ txlog ──▶ apply ──▶ SQLite -wal
//	                                └▶ txlog ──▶ archive
//
//	sqlitefile  SQLite's file formats, locks and wal-index
//	sqlitedb    the open files and connections of a database
//	sqltext     tokenizes, classifies and quotes SQL
//	pagesum     the table of page checksums
//	capture     reads the primary's WAL as transactions
//	txlog       the transaction log on every node
//	stream      sends and receives live transactions
//	pull        fetches data that a follower is missing
//	apply       writes transactions to a replica, and fences it
//
// These packages know nothing about nodes, elections or object storage.
package walstream
