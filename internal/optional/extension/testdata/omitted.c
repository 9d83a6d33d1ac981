/* Usage: omitted EXTENSION DATABASE OPTION
**
** Loads the extension as an SQLite would that was built with SQLITE_OMIT_<OPTION>. Such a build leaves entries of its
** function table NULL. The program prints the extension's error, or "ok" after a successful write. */
#define SQLITE_CORE /* keeps the header from redirecting this program's calls to the table */
#include "sqlite3-binding.h"
#include "sqlite3ext.h"
#include <dlfcn.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

typedef int entry_point(sqlite3 *, char **, const sqlite3_api_routines *);

static sqlite3_api_routines table;

/* copy_table is an automatic extension. It copies the entries that SQLite 3.39 has. */
static int copy_table(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
	(void)db, (void)error;
	memcpy(&table, api, offsetof(sqlite3_api_routines, db_name) + sizeof api->db_name);
	return SQLITE_OK;
}

int main(int argc, char **args) {
	sqlite3 *db;
	char *error = NULL;
	if (argc != 4) return 2;
	sqlite3_auto_extension((void (*)(void))copy_table);
	sqlite3_open(args[2], &db);
	sqlite3_reset_auto_extension();
	if (!strcmp(args[3], "TRACE")) table.trace_v2 = NULL;
	if (!strcmp(args[3], "WAL")) table.wal_hook = NULL, table.wal_checkpoint = NULL;
	if (!strcmp(args[3], "COMPILEOPTION_DIAGS")) table.compileoption_used = NULL;

	entry_point *load = (entry_point *)dlsym(dlopen(args[1], RTLD_NOW), "sqlite3_lsnode_init");
	if (load(db, &error, &table) == SQLITE_OK) {
		sqlite3_exec(db, "PRAGMA journal_mode = WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1)", NULL, NULL, &error);
	}
	puts(error ? error : "ok");
	sqlite3_free(error);
	return sqlite3_close(db);
}
