#ifndef LSNODE_REOPEN_H
#define LSNODE_REOPEN_H
#include "sqlite.h"

/*
** reopen makes a connection writable again if it became read-only by reading a fenced replica and the file
** has since been unfenced. running is the statement that is just starting, or NULL. It returns 1 if it
** attempted the reset.
*/
int reopen(sqlite3 *db, sqlite3_stmt *running);

/* idle reports whether the connection holds no lock and runs no statement besides the current one. It
** always returns 0 before SQLite 3.34, which cannot report this. */
int idle(sqlite3 *db, sqlite3_stmt *running);

/* schema_name returns the name of the connection's i-th database, or NULL after the last one. Before SQLite
** 3.39 it finds only the main database. */
const char *schema_name(sqlite3 *db, int i);

/* reopen_wanted reports whether SQLite treats any of the connection's database files as read-only. It always
** returns 0 before SQLite 3.34. */
int reopen_wanted(sqlite3 *db);
#endif
