/* Usage: reset EXTENSION PLAIN CONFIRMING REJECTING
**
** Ends writes with RETURNING before their last row, in three databases. PLAIN runs without the extension, and is the
** oracle. The node of CONFIRMING confirms every commit, and the node of REJECTING none. All three must commit the same
** rows. The program prints SQLite's version, and exits with 1 after a difference.
**
** A second pass makes the extension fall back to stepping the write. If that step fails, the write may be rolled back. */
#include "sqlite3-binding.h"
#include <stdio.h>
#include <string.h>

static const char schema[] =
	"PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; PRAGMA foreign_keys = ON;"
	"CREATE TABLE IF NOT EXISTS parent(id INTEGER PRIMARY KEY);"
	"CREATE TABLE IF NOT EXISTS t(x UNIQUE, parent REFERENCES parent DEFERRABLE INITIALLY DEFERRED);"
	"DELETE FROM t; INSERT INTO t(x) VALUES(0); CREATE TEMP TABLE log(x);"
	"ATTACH ':memory:' AS local; CREATE TABLE local.cache(x);"
	"CREATE TEMP TRIGGER logs AFTER INSERT ON t BEGIN INSERT INTO log VALUES(new.x); END";
static const char insert[] = "INSERT INTO t(x) VALUES(1), (2), (3) RETURNING x";

static int stop(void *arg) { return (void)arg, 1; }
static int count(void *calls) { return ++*(int *)calls, 0; }
static void count_rollback(void *calls) { count(calls); }

static int deny(void *arg, int action, const char *a, const char *b, const char *c, const char *d) {
	(void)arg, (void)action, (void)a, (void)b, (void)c, (void)d;
	return SQLITE_DENY;
}

/* first_row prepares a statement and steps it once. */
static sqlite3_stmt *first_row(sqlite3 *db, const char *sql) {
	sqlite3_stmt *s = NULL;
	sqlite3_prepare_v2(db, sql, -1, &s, NULL);
	sqlite3_step(s);
	return s;
}

/* An event happens after the write's first step. */
enum event { NOTHING, INTERRUPT, PROGRESS, AUTHORIZER, VETO, SMALL_LIMIT, FAILED_STEP, CLOSE };

static const struct scenario {
	const char *name, *write;
	enum event event;
	int commits;         /* the end of the write commits to the database file */
	int helpless;        /* no statement can run afterwards, so the connection's error is not the reason */
	const char *earlier; /* a statement that is stepped once before the write, and stays unfinished */
} scenarios[] = {
	{"insert", insert, .commits = 1},
	{"update", "UPDATE t SET x = 5 RETURNING x", .commits = 1},
	{"delete", "DELETE FROM t RETURNING x", .commits = 1},
	{"unreplicated table", "INSERT INTO cache VALUES(1), (2) RETURNING x", .commits = 0},
	{"in a transaction", insert, .earlier = "BEGIN"},
	{"beside a read", insert, .commits = 1, .earlier = "SELECT * FROM t"},
	{"beside a write", insert, .earlier = "INSERT INTO t(x) VALUES(9) RETURNING x"},
	{"constraint", "INSERT INTO t(x) VALUES(1), (0) RETURNING x", .commits = 0},
	{"deferred constraint", "INSERT INTO t VALUES(1, 7), (2, 7) RETURNING x", .commits = 0},
	{"commit hook", insert, VETO, .commits = 0},
	{"interrupt", insert, INTERRUPT, .commits = 1},
	{"interrupt beside a read", insert, INTERRUPT, .commits = 1, .helpless = 1, .earlier = "SELECT * FROM t"},
	{"interrupted step", insert, FAILED_STEP, .commits = 0},
	{"progress handler", insert, PROGRESS, .commits = 1, .helpless = 1},
	{"authorizer", insert, AUTHORIZER, .commits = 1, .helpless = 1},
	{"unreadable row", "INSERT INTO t(x) VALUES(1), (randomblob(9000)) RETURNING x", SMALL_LIMIT, .commits = 1},
	{"closed connection", insert, CLOSE, .commits = 1, .helpless = 1},
};

static void cause(enum event event, sqlite3 *db, sqlite3_stmt *write) {
	if (event == INTERRUPT || event == FAILED_STEP) sqlite3_interrupt(db);
	if (event == FAILED_STEP) sqlite3_step(write);
	if (event == PROGRESS) sqlite3_progress_handler(db, 1, stop, NULL);
	if (event == AUTHORIZER) sqlite3_set_authorizer(db, deny, NULL);
	if (event == VETO) sqlite3_commit_hook(db, stop, NULL);
	if (event == SMALL_LIMIT) sqlite3_limit(db, SQLITE_LIMIT_LENGTH, 2000);
	if (event == CLOSE) sqlite3_close_v2(db);
}

/* struct outcome is what the application observes after it has ended the write. */
struct outcome {
	int rc, code;
	char message[200], effects[200];
};

/* read_rows returns a number that identifies the committed rows. */
static int read_rows(const char *path) {
	sqlite3 *db;
	sqlite3_open(path, &db);
	sqlite3_stmt *s = first_row(db, "SELECT 1000 * count(*) + total(x) FILTER (WHERE typeof(x) = 'integer') FROM t");
	int rows = sqlite3_data_count(s) ? sqlite3_column_int(s, 0) : -1;
	sqlite3_finalize(s);
	sqlite3_close(db);
	return rows;
}

static struct outcome run(const struct scenario *s, int finalize, const char *path, const char *extension) {
	struct outcome o = {0};
	sqlite3 *db;
	int commits = 0, rollbacks = 0, changes = 0, again = 0;
	sqlite3_open(path, &db);
	sqlite3_exec(db, schema, NULL, NULL, NULL);
	sqlite3_enable_load_extension(db, 1);
	if (extension) sqlite3_load_extension(db, extension, NULL, NULL);
	sqlite3_stmt *earlier = s->earlier ? first_row(db, s->earlier) : NULL;
	sqlite3_commit_hook(db, count, &commits);
	sqlite3_rollback_hook(db, count_rollback, &rollbacks);
	sqlite3_stmt *write = first_row(db, s->write);
	cause(s->event, db, write);
	o.rc = finalize ? sqlite3_finalize(write) : sqlite3_reset(write);
	if (s->event != CLOSE) {
		o.code = sqlite3_extended_errcode(db);
		snprintf(o.message, sizeof o.message, "%s", sqlite3_errmsg(db));
		changes = sqlite3_changes(db);
	}
	if (!finalize) again = sqlite3_finalize(write);
	snprintf(o.effects, sizeof o.effects, "rows %d, changes %d, commits %d, rollbacks %d, second result %d",
		read_rows(path), changes, commits, rollbacks, again);
	sqlite3_finalize(earlier);
	if (s->event != CLOSE) sqlite3_close(db);
	return o;
}

static int same(const struct outcome *a, const struct outcome *b) {
	return a->rc == b->rc && a->code == b->code && !strcmp(a->message, b->message) && !strcmp(a->effects, b->effects);
}

/* unconfirmed reports whether o has the effects of plain SQLite, and reports an unconfirmed commit. In the fallback,
** the error has SQLite's own message, as for a write without RETURNING. */
static int unconfirmed(const struct scenario *s, int fallback, const struct outcome *o, const struct outcome *plain) {
	if (o->rc != SQLITE_WARNING || strcmp(o->effects, plain->effects)) return 0;
	if (s->helpless) return s->event == CLOSE || o->code != SQLITE_OK;
	return o->code == SQLITE_WARNING && (fallback || strstr(o->message, "committed here, but not confirmed"));
}

static void print(const char *name, const struct outcome *o) {
	printf("  %s: result %d, error %d (%s), %s\n", name, o->rc, o->code, o->message, o->effects);
}

/* needs_file is an automatic extension that makes the scratch connection of result_locate fail. */
static int needs_file(sqlite3 *db, char **error, const void *api) {
	(void)error, (void)api;
	const char *path = sqlite3_db_filename(db, "main");
	return path && path[0] ? SQLITE_OK : SQLITE_ERROR;
}

/* rolled_back reports whether o reports an error, and has only the row that the schema inserts. */
static int rolled_back(const struct outcome *o) {
	return o->rc != SQLITE_OK && o->rc != SQLITE_WARNING && !strncmp(o->effects, "rows 1000,", 10);
}

/* passes runs one scenario in the three databases. The parameter fallback means that the extension must step the write. */
static int passes(const struct scenario *s, int finalize, int fallback, char **args) {
	struct outcome plain = run(s, finalize, args[2], NULL);
	struct outcome confirmed = run(s, finalize, args[3], args[1]);
	struct outcome rejected = run(s, finalize, args[4], args[1]);
	int step_fails = s->event == INTERRUPT || s->event == PROGRESS || s->event == SMALL_LIMIT;
	if (fallback && step_fails && rolled_back(&confirmed) && rolled_back(&rejected)) return 1;
	if (same(&confirmed, &plain) && (s->commits ? unconfirmed(s, fallback, &rejected, &plain) : same(&rejected, &plain))) return 1;
	printf("%s, ended by %s%s:\n", s->name, finalize ? "sqlite3_finalize" : "sqlite3_reset", fallback ? ", in the fallback" : "");
	print("plain", &plain);
	print("confirmed", &confirmed);
	print("rejected", &rejected);
	return 0;
}

int main(int argc, char **args) {
	int failed = 0;
	if (argc != 5) return 2;
	printf("SQLite %s\n", sqlite3_libversion());
	for (int fallback = 0; fallback < 2; fallback++) {
		if (fallback) sqlite3_auto_extension((void (*)(void))needs_file);
		for (const struct scenario *s = scenarios; s < scenarios + sizeof scenarios / sizeof *s; s++) {
			if (s->event == CLOSE && sqlite3_compileoption_used("ENABLE_API_ARMOR")) continue; /* it rejects the extension's calls */
			for (int finalize = 0; finalize < 2; finalize++) failed |= !passes(s, finalize, fallback, args);
		}
	}
	sqlite3_reset_auto_extension();
	return failed;
}
