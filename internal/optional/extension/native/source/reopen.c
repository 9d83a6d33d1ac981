/*
** This file lets a connection write again after its node becomes primary. A replica's header marks the file
** read-only. Once a connection has read that header, SQLite caches the flag (in BtShared.btsFlags) and rejects
** all writes, even after the header changes. SQLite clears the flag when a transaction starts while
** SQLITE_DBCONFIG_RESET_DATABASE is on. But with that setting the database appears empty, and a write would
** really erase it. These rules make it safe to use the setting:
**
**   - The transaction is a read that a zero-page backup starts and ends within one call to
**     sqlite3_backup_step. No statement runs in it and nothing is written, so a crash is harmless.
**   - The setting is on only for that call. The connection's own thread makes the call and holds
**     the connection's mutex, if there is one, so no other thread can use the connection.
**   - SQLite ends the transaction only if no second statement is reading, and starts none if one
**     is already open. So nothing is done unless the connection is idle, apart from the statement
**     that is just starting and has not yet touched the database.
**   - Databases in shared-cache mode are skipped.
**
** Changing the setting expires all prepared statements, which would make the starting statement fail. The
** schema is therefore reset first. The statement then detects a schema change before it does anything, and
** sqlite3_step prepares it again as usual.
*/
#define _GNU_SOURCE
#include "reopen.h"
#include "mode.h"
#include <fcntl.h>
#include <stddef.h>
#include <string.h>

const char *schema_name(sqlite3 *db, int i) {
	if (sqlite3_libversion_number() >= HAS_DB_NAME) return sqlite3_db_name(db, i);
	return i == 0 ? "main" : NULL;
}

static int held(sqlite3 *db, const char *schema) {
	const char *path = sqlite3_db_readonly(db, schema) == 1 ? sqlite3_db_filename(db, schema) : NULL;
	return path && path[0];
}

int reopen_wanted(sqlite3 *db) {
	const char *schema;
	if (sqlite3_libversion_number() < HAS_TXN_STATE) return 0;
	for (int i = 0; (schema = schema_name(db, i)) != NULL; i++) {
		if (held(db, schema)) return 1;
	}
	return 0;
}

int unfinished(sqlite3 *db, sqlite3_stmt *except) {
	int busy = 0;
	for (sqlite3_stmt *s = sqlite3_next_stmt(db, NULL); s; s = sqlite3_next_stmt(db, s)) {
		if (s != except && sqlite3_stmt_busy(s)) busy++;
	}
	return busy;
}

int idle(sqlite3 *db, sqlite3_stmt *running) {
	if (sqlite3_libversion_number() < HAS_TXN_STATE || sqlite3_txn_state(db, NULL) != SQLITE_TXN_NONE) return 0;
	return unfinished(db, running) <= (running == NULL);
}

int shares_any_cache(sqlite3 *db) {
	int all = 0, own = 0, peak;
	sqlite3_db_status(db, SQLITE_DBSTATUS_CACHE_USED, &all, &peak, 0);
	sqlite3_db_status(db, SQLITE_DBSTATUS_CACHE_USED_SHARED, &own, &peak, 0);
	return all != own;
}

/* shared reports whether other connections may use the same page cache. */
static int shared(sqlite3 *db, const char *schema) {
	const char *cache = sqlite3_uri_parameter(sqlite3_db_filename(db, schema), "cache");
	if (cache && strcmp(cache, "shared") == 0) return 1;
	return shares_any_cache(db);
}

/* MARK_OFFSET is the byte of the -wal file that reopen_mark locks. It must match extensionMark in package
** connections. SQLite itself never locks that file. Older extensions lock byte 1819504238, even while they
** cannot recover. */
enum { MARK_OFFSET = 1819504240 };

/* struct unix_file mirrors the start of SQLite's unixFile, which is the same in all supported versions. */
struct unix_file {
	const void *methods, *vfs, *inode;
	int fd;
};

/* The mark is a lock on the connection's own descriptor of the -wal file. It therefore needs no other descriptor,
** follows the connection through a fork, and ends with it. A connection that finds its cache shared removes the mark
** of the connection that it shares the descriptor with. */
enum mark reopen_mark(sqlite3 *db, const char *schema, enum mark state, int blocked) {
	struct unix_file *wal = NULL;
	if (state == MARK_UNSUPPORTED || sqlite3_libversion_number() < HAS_SCHEMA_RESET) return MARK_UNSUPPORTED;
	if (state == (blocked ? MARK_CLEARED : MARK_SET)) return state;
	sqlite3_file_control(db, schema, SQLITE_FCNTL_JOURNAL_POINTER, &wal);
	if (!wal || !wal->methods) return MARK_PENDING;
	if (state == MARK_PENDING && !mode_is_ordinary(db, schema)) return MARK_UNSUPPORTED;
	if (state == MARK_PENDING && !mode_is_wal(db, schema)) return MARK_PENDING; /* the file is a rollback journal */
	state = blocked ? MARK_CLEARED : shared(db, schema) ? MARK_UNSUPPORTED : MARK_SET;
	struct flock mark = {.l_type = state == MARK_SET ? F_RDLCK : F_UNLCK, .l_start = MARK_OFFSET, .l_len = 1};
	fcntl(wal->fd, F_OFD_SETLK, &mark); /* without the mark, the node restarts the application */
	return state;
}

/* look_anew clears SQLite's cached read-only flag for one database, by running a backup of zero pages. The
** parameter nowhere is a scratch connection that serves as the backup's destination. */
static void look_anew(sqlite3 *db, const char *schema, sqlite3 *nowhere) {
	sqlite3_backup *nothing = sqlite3_backup_init(nowhere, "main", db, schema);
	if (!nothing) return;
	sqlite3_db_config(db, SQLITE_DBCONFIG_RESET_DATABASE, 1, NULL);
	sqlite3_backup_step(nothing, 0);
	sqlite3_db_config(db, SQLITE_DBCONFIG_RESET_DATABASE, 0, NULL);
	sqlite3_backup_finish(nothing);
}

/* forget_schema discards the connection's cached schema, so that SQLite reloads it. It returns 0 on failure. */
static int forget_schema(sqlite3 *db) {
	int writable_schema = 0, used = 0, peak;
	sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, -1, &writable_schema);
	if (sqlite3_exec(db, "PRAGMA writable_schema=RESET", NULL, NULL, NULL) == SQLITE_OK) {
		if (writable_schema) sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
		return 1;
	}
	/* The pragma failed, as when an authorizer denies it. Fall back to a test interface that also discards the
	** schema. Some builds of SQLite omit that interface, so check that the schema is gone. */
	sqlite3_test_control(SQLITE_TESTCTRL_IMPOSTER, db, "main", 0, 1);
	sqlite3_db_status(db, SQLITE_DBSTATUS_SCHEMA_USED, &used, &peak, 0);
	return used == 0;
}

int reopen(sqlite3 *db, sqlite3_stmt *running) {
	const char *schema;
	sqlite3 *nowhere = NULL;
	if (!reopen_wanted(db) || !idle(db, running)) return 0;
	if (running && sqlite3_libversion_number() < HAS_SCHEMA_RESET) return 0;
	if (!forget_schema(db)) return 0;
	if (sqlite3_open_v2(":memory:", &nowhere, SQLITE_OPEN_READWRITE | SQLITE_OPEN_MEMORY, NULL) == SQLITE_OK) {
		for (int i = 0; (schema = schema_name(db, i)) != NULL; i++) {
			if (held(db, schema) && !shared(db, schema)) look_anew(db, schema, nowhere);
		}
	}
	sqlite3_close(nowhere);
	return 1;
}
