#ifndef LSNODE_RESULT_H
#define LSNODE_RESULT_H
#include "sqlite.h"

/* result_locate returns the offset at which a statement stores the result of its next reset. It returns 0 if it
** cannot prove that offset for the application's SQLite. */
int result_locate(void);

/* result_set makes the next sqlite3_reset or sqlite3_finalize of a statement return rc. The statement must have been
** reset, and the offset must come from result_locate. The connection's error code and message stay unchanged. */
void result_set(sqlite3_stmt *statement, int offset, int rc);
#endif
