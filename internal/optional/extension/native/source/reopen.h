#ifndef LSNODE_REOPEN_H
#define LSNODE_REOPEN_H
#include "sqlite.h"

/*
** reopen clears the read-only flag that SQLite caches when a connection reads a fenced (write-protected)
** replica, so that the connection can write once the file is unfenced. It skips shared-cache databases. The
** parameter running is the statement that is just starting, or NULL.
**
** It returns 0 without trying if no database is read-only, the connection is not idle, SQLite is too old
** (before 3.34, or before 3.37 if running is set), or the cached schema cannot be discarded. Otherwise it
** returns 1, which does not guarantee that the connection is writable.
*/
int reopen(sqlite3 *db, sqlite3_stmt *running);

/* The state of a connection's mark on one database. It is pending until the connection has opened the WAL. */
enum mark { MARK_PENDING, MARK_UNSUPPORTED, MARK_SET, MARK_CLEARED };

/* reopen_mark shows the node whether this connection to the named database recovers from a promotion without a
** restart. The parameter blocked means that a statement prevents that at present. The function receives its previous
** result, and returns the new state. */
enum mark reopen_mark(sqlite3 *db, const char *schema, enum mark state, int blocked);

/* shares_any_cache reports whether another connection currently uses the page cache of one of this connection's databases. */
int shares_any_cache(sqlite3 *db);

/* unfinished returns the number of statements that have started and have not been reset, apart from the given one. */
int unfinished(sqlite3 *db, sqlite3_stmt *except);

/* idle reports whether the connection has no transaction in progress and runs no statement besides the current
** one. The current statement is the second argument; if that is NULL, any one statement may be running. Before
** SQLite 3.34, which lacks sqlite3_txn_state, idle always returns 0. */
int idle(sqlite3 *db, sqlite3_stmt *running);

/* schema_name returns the name of the connection's i-th database, or NULL after the last one. Before SQLite
** 3.39 it finds only the main database. */
const char *schema_name(sqlite3 *db, int i);

/* reopen_wanted reports whether SQLite treats any of the connection's database files as read-only. It always
** returns 0 before SQLite 3.34. */
int reopen_wanted(sqlite3 *db);
#endif
