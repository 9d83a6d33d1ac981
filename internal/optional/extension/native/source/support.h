#ifndef LSNODE_SUPPORT_H
#define LSNODE_SUPPORT_H
#include "sqlite.h"

/* unsupported returns the reason why commits cannot wait on this connection, or NULL if they can. It runs no statement,
** because a statement can take the WAL notification of another connection's commit. */
const char *unsupported(sqlite3 *db);
#endif
