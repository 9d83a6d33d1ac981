/* The SQL function lsnode_exec(SQL, ARGUMENTS…), which runs one statement as a transaction on the primary. */
#ifndef LSNODE_EXEC_H
#define LSNODE_EXEC_H

#include "node.h"
#include "sqlite.h"

/* exec implements lsnode_exec. n is the main database's state, or NULL if that database is in memory. If
** archive is nonzero, the commit waits for the archive as well as for a majority. If the node lacks
** --extension, the statement runs locally if waits is zero, and is rejected otherwise. */
void exec(sqlite3_context *ctx, sqlite3 *db, struct node *n, int waits, int archive, int timeout, int count, sqlite3_value **args);
#endif
