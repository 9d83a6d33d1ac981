/* Usage: pool DATABASE EXTENSION
**
** Opens connections that read a replica, prints "ready", and waits for a line on stdin. It then
** writes on each connection, prints any errors, and prints "written". */
#include "sqlite3-binding.h"
#include <stdio.h>
#include <unistd.h>

enum { CONNECTIONS = 8, MOST = 4 };

static const char *const firsts[CONNECTIONS][MOST + 1] = {
	{"INSERT INTO item(n) VALUES(1)"},
	{"BEGIN IMMEDIATE", "INSERT INTO item(n) VALUES(1)", "COMMIT"},
	{"BEGIN", "SELECT count(*) FROM item", "INSERT INTO item(n) VALUES(1)", "COMMIT"},
	{"CREATE INDEX IF NOT EXISTS pool ON item(n)"},
	{"VACUUM"},
	{"PRAGMA user_version = 9"},
	{"DELETE FROM item WHERE n = 1", "REINDEX"},
	{"PRAGMA wal_checkpoint"},
};

static int run(sqlite3 *db, const char *sql) {
	char *error = NULL;
	int rc = sqlite3_exec(db, sql, NULL, NULL, &error);
	if (rc != SQLITE_OK) printf("%s: %d %s\n", sql, sqlite3_extended_errcode(db), error);
	sqlite3_free(error);
	return rc;
}

/* no_pragmas is an application authorizer that denies every PRAGMA. */
static int no_pragmas(void *arg, int action, const char *a, const char *b, const char *schema, const char *from) {
	(void)arg, (void)a, (void)b, (void)schema, (void)from;
	return action == SQLITE_PRAGMA ? SQLITE_DENY : SQLITE_OK;
}

/* make checks that the extension covers the first commit to a new database, by switching it to WAL
** mode. The commit is told to wait for a majority, but lsnode does not replicate this database. The
** commit must therefore be reported as unconfirmed. */
static void make(const char *beside, const char *extension) {
	sqlite3 *db;
	char *path = sqlite3_mprintf("%s-made-%d", beside, (int)getpid());
	sqlite3_open(path, &db);
	sqlite3_enable_load_extension(db, 1);
	sqlite3_load_extension(db, extension, NULL, NULL);
	run(db, "SELECT lsnode_commit_waits('majority', 0)");
	int rc = sqlite3_exec(db, "CREATE TABLE t(x)", NULL, NULL, NULL);
	if (rc != SQLITE_WARNING) printf("the first commit to a new database: %d\n", rc);
	if (sqlite3_close(db)) puts("close fails");
	sqlite3_free(path);
}

int main(int count, char **args) {
	sqlite3 *db[CONNECTIONS];
	sqlite3_stmt *kept[CONNECTIONS]; /* INSERT statements that fail on the replica and are run again on the primary */
	char line[16];
	if (count != 3) return 2;
	for (int i = 0; i < CONNECTIONS; i++) {
		if (sqlite3_open(args[1], &db[i]) || sqlite3_enable_load_extension(db[i], 1)) return 1;
		if (sqlite3_load_extension(db[i], args[2], NULL, NULL)) return 1;
		sqlite3_db_config(db[i], SQLITE_DBCONFIG_DEFENSIVE, i & 1, NULL);
		if (i < 2) sqlite3_set_authorizer(db[i], no_pragmas, NULL);
		if (run(db[i], "SELECT count(*) FROM item")) return 1;
		if (sqlite3_prepare_v2(db[i], "INSERT INTO item(n) VALUES(?)", -1, &kept[i], NULL)) return 1;
		sqlite3_bind_int(kept[i], 1, 77);
		sqlite3_step(kept[i]);
		if (sqlite3_reset(kept[i]) != SQLITE_READONLY) puts("a copy was written to");
	}
	make(args[1], args[2]);
	puts("ready");
	fflush(stdout);
	if (!fgets(line, sizeof line, stdin)) return 1;
	for (int i = 0; i < CONNECTIONS; i++) {
		for (int j = 0; firsts[i][j]; j++) run(db[i], firsts[i][j]);
		if (sqlite3_step(kept[i]) != SQLITE_DONE) printf("a kept statement: %s\n", sqlite3_errmsg(db[i]));
		sqlite3_finalize(kept[i]);
	}
	for (int i = 0; i < CONNECTIONS; i++) {
		if (sqlite3_close(db[i])) puts("close fails");
	}
	puts("written");
	return 0;
}
