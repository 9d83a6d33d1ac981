/* Usage: many DATABASE EXTENSION
**
** Exercises the extension with several threads and connections, an unfinished statement and a
** replaced WAL hook. It prints "ready", waits for a line on stdin, prints any failed checks, and
** then prints "written". */
#include "sqlite3-binding.h"
#include <pthread.h>
#include <stdio.h>
#include <string.h>

enum { THREADS = 8, COMMITS = 20 };

static const char *database, *extension;
static int logged;

static void log_line(void *arg, int code, const char *text) {
	(void)arg, (void)code;
	if (strstr(text, "another sqlite3_wal_hook")) logged++;
}

static int own_hook(void *arg, sqlite3 *db, const char *schema, int frames) {
	(void)db, (void)schema, (void)frames;
	++*(int *)arg;
	return SQLITE_OK;
}

static void want(sqlite3 *db, int code, const char *sql) {
	int rc = sqlite3_exec(db, sql, NULL, NULL, NULL);
	if (rc != code) printf("%s: %d %s, want %d\n", sql, rc, sqlite3_errmsg(db), code);
}

static sqlite3 *connect(void) {
	sqlite3 *db;
	if (sqlite3_open_v2(database, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_FULLMUTEX, NULL)) puts("open fails");
	sqlite3_busy_timeout(db, 30000);
	sqlite3_enable_load_extension(db, 1);
	if (sqlite3_load_extension(db, extension, NULL, NULL)) printf("load: %s\n", sqlite3_errmsg(db));
	return db;
}

/* commits is the body of a thread that inserts rows. It uses the connection in its argument, or opens
** its own if the argument is NULL. */
static void *commits(void *shared) {
	sqlite3 *db = shared ? shared : connect();
	for (int i = 0; i < COMMITS; i++) {
		want(db, SQLITE_OK, "INSERT INTO item(n) VALUES(5)");
		want(db, SQLITE_OK, "SELECT lsnode_wait(lsnode_bookmark()), lsnode_role(), lsnode_error()");
	}
	if (!shared && sqlite3_close(db)) puts("close fails");
	return NULL;
}

static void in_threads(sqlite3 *db) {
	pthread_t threads[THREADS];
	for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, commits, i & 1 ? db : NULL);
	for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
}

/* unfinished finalizes an INSERT … RETURNING before reading all its rows. That call commits, so it must wait
** for the node, and report that the commit is unconfirmed. */
static void unfinished(sqlite3 *db) {
	sqlite3_stmt *s;
	sqlite3_prepare_v2(db, "INSERT INTO item(n) VALUES(6), (6) RETURNING n", -1, &s, NULL);
	if (sqlite3_step(s) != SQLITE_ROW) printf("returning: %s\n", sqlite3_errmsg(db));
	if (sqlite3_finalize(s) != SQLITE_WARNING) printf("an unfinished statement: %s\n", sqlite3_errmsg(db));
	want(db, SQLITE_OK, "SELECT 1");
}

int main(int count, char **args) {
	char line[16];
	if (count != 3) return 2;
	database = args[1];
	extension = args[2];
	sqlite3_config(SQLITE_CONFIG_LOG, log_line, NULL);
	sqlite3 *db = connect();
	puts("ready");
	fflush(stdout);
	if (!fgets(line, sizeof line, stdin)) return 1;
	in_threads(db);
	want(db, SQLITE_OK, "SELECT lsnode_commit_waits('archive')"); /* there is no archive, so no commit is confirmed */
	unfinished(db);
	int called = 0;
	sqlite3_wal_hook(db, own_hook, &called);
	want(db, SQLITE_WARNING, "INSERT INTO item(n) VALUES(7)");
	if (called || !logged) printf("another hook: called %d times, logged %d times\n", called, logged);
	if (sqlite3_close(db)) puts("close fails");
	puts("written");
	return 0;
}
