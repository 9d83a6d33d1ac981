#include "connection.h"
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum {
	OK = 0, NOMEM = 7, ROW = 100,
	INTEGER = 1, FLOAT = 2, TEXT = 3, BLOB = 4,
	OPEN_READONLY = 1, OPEN_READWRITE = 2, OPEN_NOMUTEX = 0x8000, OPEN_PRIVATECACHE = 0x40000,
	FCNTL_PERSIST_WAL = 10,
	CONFIG_FOREIGN_KEYS = 1002, CONFIG_LOAD_EXTENSION = 1005, CONFIG_NO_CHECKPOINT = 1006, CONFIG_DEFENSIVE = 1010,
	LIMIT_LENGTH = 0, LIMIT_ATTACHED = 7, LIMIT_THREADS = 11,
	PREPARE_PERSISTENT = 1, STMTSTATUS_REPREPARE = 5, TXN_WRITE = 2,
	PROGRESS_INTERVAL = 64, /* virtual machine instructions between checks of the limits */
};

static int64_t now_ms(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* must_stop reports whether the client's statement was canceled or has run out of time. */
static int must_stop(struct connection *c) {
	if (!c->deadline) return 0;
	if (now_ms() >= c->deadline) c->expired = 1;
	return c->expired || __atomic_load_n(&c->canceled, __ATOMIC_RELAXED);
}

/* progress is SQLite's progress handler, which stops a statement that was canceled or has run out of time. It
** calls sqlite3_interrupt instead of returning nonzero. SQLite also runs the handler after a statement has
** committed, and a nonzero result would then make the committed statement fail. */
static int progress(void *arg) {
	struct connection *c = arg;
	if (must_stop(c)) sqlite3_interrupt(c->db);
	return 0;
}

/* busy is SQLite's busy handler. Writers in this process take turns in a queue, so the lock usually belongs to
** another process. Such locks tend to be brief, so this handler starts with shorter pauses than SQLite's own. */
static int busy(void *arg, int attempt) {
	struct connection *c = arg;
	if (attempt == 0) {
		c->busy_since = now_ms();
		prctl(PR_SET_TIMERSLACK, 50000UL); /* restore Linux's default for short sleeps; the node may start this process with coarser timers */
	}
	if (must_stop(c) || now_ms() - c->busy_since + c->waited_ms >= c->busy_ms) return 0;
	usleep(attempt < 6 ? 50 << attempt : 3000);
	return 1;
}

/* committed is the WAL hook, which counts commits. Installing it also disables SQLite's automatic
** checkpoints, which are the node's job. */
static int committed(void *arg, sqlite3 *db, const char *schema, int frames) {
	struct connection *c = arg;
	(void)db, (void)schema, (void)frames;
	c->commits++;
	return OK;
}

/* committing is SQLite's commit hook, which records that a write transaction has reached its commit. Unlike the
** WAL hook, it also runs if the file is not in WAL mode, and if the transaction has changed nothing. */
static int committing(void *arg) {
	struct connection *c = arg;
	if (sqlite3_txn_state(c->db, "main") == TXN_WRITE) c->committing = 1; /* temporary tables are not replicated */
	return OK;
}

/* observe copies SQLite's transaction state and change counters to c, where Go reads them. It also reinstalls the
** busy handler, which PRAGMA busy_timeout replaces. */
static void observe(struct connection *c) {
	int64_t changes = sqlite3_changes64(c->db), total = sqlite3_total_changes64(c->db);
	if (changes != c->changes || total != c->total) c->inherit_changes = 0;
	c->autocommit = sqlite3_get_autocommit(c->db);
	c->reading = sqlite3_txn_state(c->db, "main");
	c->writing = c->reading == TXN_WRITE;
	c->temp_open = c->temp_open || sqlite3_db_readonly(c->db, "temp") >= 0;
	c->rowid = sqlite3_last_insert_rowid(c->db);
	c->changes = changes;
	c->total = total;
	sqlite3_busy_handler(c->db, busy, c);
}

int connection_open(struct connection *c, const char *path, int write, int max_value, int temp_files) {
	int flags = (write ? OPEN_READWRITE : OPEN_READONLY) | OPEN_PRIVATECACHE | OPEN_NOMUTEX;
	int on = 1, rc = sqlite3_open_v2(path, &c->db, flags, VFS_NAME);
	if (rc != OK) return rc;
	c->busy_ms = DEFAULT_BUSY_MS;
	sqlite3_db_config(c->db, CONFIG_FOREIGN_KEYS, 1, (int *)0);
	sqlite3_db_config(c->db, CONFIG_LOAD_EXTENSION, 0, (int *)0);
	sqlite3_db_config(c->db, CONFIG_NO_CHECKPOINT, 1, (int *)0);
	sqlite3_db_config(c->db, CONFIG_DEFENSIVE, 1, (int *)0);
	sqlite3_file_control(c->db, "main", FCNTL_PERSIST_WAL, &on);
	sqlite3_limit(c->db, LIMIT_LENGTH, max_value);
	sqlite3_limit(c->db, LIMIT_ATTACHED, 0);
	sqlite3_limit(c->db, LIMIT_THREADS, 0);
	sqlite3_progress_handler(c->db, PROGRESS_INTERVAL, progress, c);
	sqlite3_wal_hook(c->db, committed, c);
	sqlite3_commit_hook(c->db, committing, c);
	sqlite3_set_authorizer(c->db, authorize, c);
	if ((rc = register_functions(c)) != OK || (rc = register_data_version(c)) != OK) return rc;
	/* Commits do not sync, because go-sqlite3 compiles SQLite with synchronous=NORMAL for WAL mode; the node makes
	** them durable. */
	return connection_exec(c, temp_files ? "PRAGMA temp_store = FILE" : "PRAGMA temp_store = MEMORY");
}

static void clear_observations(struct connection *c) {
	sqlite3_free(c->dropped);
	sqlite3_free(c->also_writes);
	sqlite3_free(c->altered);
	c->dropped = c->also_writes = c->altered = 0;
	c->renames = 0;
	c->setting = -1;
}

/* connection_close closes the database and frees c. */
void connection_close(struct connection *c) {
	sqlite3_close_v2(c->db);
	clear_observations(c);
	free(c->cells);
	free(c);
}

/* connection_exec runs the engine's own SQL, bypassing the authorizer. */
int connection_exec(struct connection *c, const char *sql) {
	c->internal = 1;
	int rc = sqlite3_exec(c->db, sql, 0, 0, 0);
	c->internal = 0;
	observe(c);
	return rc;
}

/* connection_prepare compiles the first statement in sql and stores its length in *used. A statement that will be
** cached must not use the connection's small pool of fast memory (lookaside), or none would remain for the others. */
int connection_prepare(struct connection *c, const char *sql, int length, int cached, sqlite3_stmt **s, int *used) {
	const char *rest = sql;
	clear_observations(c);
	int rc = sqlite3_prepare_v3(c->db, sql, length, cached ? PREPARE_PERSISTENT : 0, s, &rest);
	*used = (int)(rest - sql);
	observe(c);
	return rc;
}

/* connection_begin_client makes last_insert_rowid(), changes() and total_changes() return a client's values. */
void connection_begin_client(struct connection *c, int64_t rowid, int64_t changes, int64_t total) {
	sqlite3_set_last_insert_rowid(c->db, rowid);
	c->rowid = rowid;
	c->inherit_changes = changes != c->changes;
	c->client_changes = changes;
	c->total_offset = total - c->total;
}

/* connection_limit sets a deadline ms milliseconds from now, after which statements are interrupted. waited_ms is
** the time that the client has already spent waiting to write, and is deducted from the busy timeout. */
void connection_limit(struct connection *c, int64_t ms, int waited_ms) {
	c->deadline = now_ms() + ms;
	c->expired = 0;
	c->waited_ms = waited_ms;
}

/* connection_foreign_keys enables (1) or disables (0) foreign key enforcement, or leaves it unchanged (-1). It
** returns the resulting setting. */
int connection_foreign_keys(struct connection *c, int on) {
	sqlite3_db_config(c->db, CONFIG_FOREIGN_KEYS, on, &on);
	return on;
}

/* connection_writable_schema allows (1) or forbids (0) writes to sqlite_schema. */
void connection_writable_schema(struct connection *c, int on) {
	enum { CONFIG_WRITABLE_SCHEMA = 1011 };
	sqlite3_db_config(c->db, CONFIG_DEFENSIVE, !on, (int *)0);
	sqlite3_db_config(c->db, CONFIG_WRITABLE_SCHEMA, on, (int *)0);
}

/* connection_read_only reports whether SQLite refuses to write the file through this connection. */
int connection_read_only(struct connection *c) { return sqlite3_db_readonly(c->db, "main") != 0; }

int statement_bind_text(sqlite3_stmt *s, int at, const char *text, int length) {
	return sqlite3_bind_text(s, at, length ? text : "", length, TRANSIENT);
}

int statement_bind_blob(sqlite3_stmt *s, int at, const void *bytes, int length) {
	return length ? sqlite3_bind_blob(s, at, bytes, length, TRANSIENT) : sqlite3_bind_zeroblob(s, at, 0);
}

/* read_row copies the current row to c->cells. */
static int read_row(struct connection *c, sqlite3_stmt *s) {
	c->columns = sqlite3_column_count(s);
	if (c->columns > c->capacity) {
		struct cell *cells = realloc(c->cells, c->columns * sizeof *cells);
		if (!cells) return ROW_UNREADABLE;
		c->cells = cells, c->capacity = c->columns;
	}
	for (int i = 0; i < c->columns; i++) {
		struct cell *cell = &c->cells[i];
		switch (cell->kind = sqlite3_column_type(s, i)) {
		case INTEGER:
			cell->integer = sqlite3_column_int64(s, i);
			break;
		case FLOAT:
			cell->real = sqlite3_column_double(s, i);
			break;
		case TEXT:
		case BLOB:
			cell->bytes = cell->kind == TEXT ? (const void *)sqlite3_column_text(s, i) : sqlite3_column_blob(s, i);
			/* A null pointer is an empty blob, unless SQLite ran out of memory. */
			if (!cell->bytes && (cell->kind == TEXT || sqlite3_extended_errcode(c->db) == NOMEM)) return ROW_UNREADABLE;
			cell->length = sqlite3_column_bytes(s, i);
			break;
		}
	}
	return ROW;
}

/* statement_step advances s by one row and returns SQLite's result code. If want_row is set, it also copies the
** row to c->cells, and returns ROW_UNREADABLE if there is not enough memory for that. */
int statement_step(struct connection *c, sqlite3_stmt *s, int want_row) {
	c->stepping_write = !sqlite3_stmt_readonly(s);
	int rc = sqlite3_step(s);
	if (c->needs_changes) { /* SQLite has undone the statement. A write makes all its changes in its first step. */
		c->needs_changes = 0;
		sqlite3_reset(s);
		if ((rc = set_changes(c)) == OK) rc = sqlite3_step(s);
	}
	c->version = sqlite3_stmt_status(s, STMTSTATUS_REPREPARE, 0);
	return rc == ROW && want_row ? read_row(c, s) : rc;
}

/* statement_reset ends the execution of s and clears its bound parameters. */
void statement_reset(struct connection *c, sqlite3_stmt *s) {
	sqlite3_reset(s);
	sqlite3_clear_bindings(s);
	observe(c);
}
