/*
** This file lets the trace callback set the result of sqlite3_reset and sqlite3_finalize. Both return an integer that
** is stored in the statement (Vdbe.rc). SQLite's API changes that integer only by running the statement, and running
** a write can roll it back or repeat it. The extension therefore stores the integer itself.
**
** The field's offset depends on SQLite's version and build, so an experiment on a scratch connection finds it. An
** expired statement from the legacy sqlite3_prepare fails before it starts, and stores SQLITE_SCHEMA until its reset.
** The offset is accepted only if its integer follows those two changes, and a reset then returns what is stored there.
** result_set thus creates a state that SQLite also creates: a statement that has an error, but has not started.
*/
#include "result.h"
#include <stddef.h>

/* SEARCHED_BYTES limits the search. The field is at about byte 50, and a statement has more than 200 bytes. */
enum { SEARCHED_BYTES = 96 };

static int result_get(sqlite3_stmt *statement, int offset) {
	return *(int *)((char *)statement + offset);
}

void result_set(sqlite3_stmt *statement, int offset, int rc) {
	*(int *)((char *)statement + offset) = rc;
}

/* experiment implements result_locate with a legacy statement that has not started. */
static int experiment(sqlite3 *scratch, sqlite3_stmt *statement) {
	int offset = sizeof(void *); /* the first field points to the connection */
	sqlite3_db_config(scratch, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL);
	sqlite3_db_config(scratch, SQLITE_DBCONFIG_ENABLE_FKEY, 1, NULL); /* a changed setting expires all statements */
	if (sqlite3_step(statement) != SQLITE_ERROR) return 0;
	while (offset < SEARCHED_BYTES && result_get(statement, offset) != SQLITE_SCHEMA) offset += sizeof(int);
	if (offset == SEARCHED_BYTES) return 0;
	if (sqlite3_reset(statement) != SQLITE_SCHEMA || result_get(statement, offset) != SQLITE_OK) return 0;
	result_set(statement, offset, SQLITE_WARNING);
	if (sqlite3_reset(statement) == SQLITE_WARNING) return offset;
	result_set(statement, offset, SQLITE_OK);
	return 0;
}

int result_locate(void) {
	sqlite3 *scratch = NULL;
	sqlite3_stmt *statement = NULL;
	int rc = sqlite3_open_v2(":memory:", &scratch, SQLITE_OPEN_READWRITE | SQLITE_OPEN_MEMORY, NULL);
	if (rc == SQLITE_OK) rc = sqlite3_prepare(scratch, "SELECT 1", -1, &statement, NULL);
	int offset = rc == SQLITE_OK ? experiment(scratch, statement) : 0;
	sqlite3_finalize(statement);
	sqlite3_close(scratch);
	return offset;
}
