// Package sqlitedb owns this process's handles on a SQLite database: the three files and the SQLite
// connections.
//
//	DB ─┬─ Main, Wal, Shm  file descriptors, opened once, closed last
//	    ├─ Index           the memory-mapped wal-index
//	    ├─ Conn …          SQLite connections, closed first
//	    └─ Snapshot …      raw pages as of one wal-index header
//
// Invariants:
//
//   - Closing any descriptor of a file drops all POSIX locks that SQLite holds on it in the process. A process
//     therefore has at most one DB per file, and the descriptors are closed after the last connection. No other
//     code in the process opens the database, -wal or -shm file, except the application's SQLite connections
//     under [Options.Shared].
//   - While a DB is open, no connection in any process considers itself the last one and deletes the WAL.
//     Before SQLite deletes the WAL, it locks a range of the database file exclusively. The DB holds a shared
//     OFD lock on that range, and another on the DMS byte of the -shm file. The DB's own connections neither
//     delete nor checkpoint the WAL on close, and do not checkpoint on commit.
//   - The write lock is acquired outside SQLite, through DB.Shm(). OFD locks on one descriptor do not exclude
//     each other, so goroutines that share a DB must use [DB.LockWrite], which serializes them.
//
// The package changes a database only on request. It can convert the database to WAL mode, checkpoint it, set
// or clear the read-only flag in its header, or lock writers out of it ([Lockout]). It knows nothing about
// replicated transactions, positions or other nodes.
package sqlitedb
