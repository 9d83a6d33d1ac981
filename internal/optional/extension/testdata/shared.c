/* Usage: shared EXTENSION REJECTING
**
** Uses shared caches from several threads. The node of the database REJECTING confirms no commit, so no write to it may
** succeed, and no read may get a writer's error. The program prints what it finds wrong, and then exits with 1. */
#include "sqlite3-binding.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum { THREADS = 3, ROUNDS = 200 };

static const char *extension, *path;
static atomic_int failed, writing;

static void expect(int condition, const char *failure) {
	if (!condition && !atomic_exchange(&failed, 1)) puts(failure);
}

static int execute(sqlite3 *db, const char *sql) { return sqlite3_exec(db, sql, NULL, NULL, NULL); }

/* open_shared opens a connection with a shared cache and the extension. It returns NULL if the extension refuses it. */
static sqlite3 *open_shared(const char *name) {
	sqlite3 *db;
	char *error = NULL;
	sqlite3_open_v2(name, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | SQLITE_OPEN_SHAREDCACHE, NULL);
	sqlite3_busy_timeout(db, 10000);
	sqlite3_enable_load_extension(db, 1);
	if (sqlite3_load_extension(db, extension, NULL, &error) == SQLITE_OK) return db;
	expect(strstr(error, "cache=shared") != NULL, error);
	sqlite3_free(error);
	sqlite3_close(db);
	return NULL;
}

static void write_unconfirmed(sqlite3 *db) {
	expect(execute(db, "INSERT INTO t VALUES(1)") == SQLITE_WARNING, "a write did not report that it is unconfirmed");
}

/* join_writer tries to read from the cache of a connection that is writing. */
static void *join_writer(void *unused) {
	do {
		sqlite3 *db = open_shared(path);
		if (db) expect(execute(db, "SELECT 1") == SQLITE_OK, "a read got the writer's error");
		expect(!db, "the extension loaded into a second connection");
		sqlite3_close(db);
	} while (writing);
	return unused;
}

/* compete opens, uses and closes connections. The extension loads whenever no other thread has one. */
static void *compete(void *unused) {
	for (int i = 0; i < ROUNDS; i++) {
		sqlite3 *db = open_shared(path);
		if (!db) continue;
		write_unconfirmed(db);
		expect(execute(db, "SELECT count(*) FROM t") == SQLITE_OK, "a read failed");
		sqlite3_close(db);
	}
	return unused;
}

/* use_memory shares a database in memory. Its statements may fail because another thread has locked the table. */
static void *use_memory(void *unused) {
	sqlite3 *db = open_shared("file:cache?mode=memory");
	expect(db != NULL, "the extension refused a database in memory");
	for (int i = 0; db && i < ROUNDS; i++) {
		int rc = execute(db, "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1) RETURNING x; SELECT count(*) FROM t");
		expect(rc == SQLITE_OK || rc == SQLITE_LOCKED, sqlite3_errmsg(db));
	}
	sqlite3_close(db);
	return unused;
}

/* run_threads runs a function in several threads. Meanwhile it writes through the given connection, unless that is NULL. */
static void run_threads(void *(*function)(void *), sqlite3 *writer) {
	pthread_t threads[THREADS];
	writing = 1;
	for (int i = 0; i < THREADS; i++) pthread_create(&threads[i], NULL, function, NULL);
	for (int i = 0; writer && i < ROUNDS; i++) write_unconfirmed(writer);
	writing = 0;
	for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
}

int main(int argc, char **args) {
	sqlite3 *db;
	if (argc != 3) return 2;
	extension = args[1], path = args[2];
	sqlite3_open(path, &db);
	execute(db, "PRAGMA journal_mode = WAL; CREATE TABLE t(x)");
	sqlite3_close(db);

	db = open_shared(path);
	expect(db != NULL, "the extension refused a single connection");
	execute(db, "PRAGMA synchronous = OFF");
	run_threads(join_writer, db);
	sqlite3_close(db);

	db = open_shared(":memory:"); /* keeps the extension in memory while the threads load and unload it */
	run_threads(compete, NULL);
	run_threads(use_memory, NULL);
	sqlite3_close(db);
	return failed;
}
