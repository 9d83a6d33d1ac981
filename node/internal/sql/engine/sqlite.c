#include "sqlite.h"
#include <strings.h>

enum {
	OK = 0, DENY = 1,
	OPEN_READONLY = 1, OPEN_READWRITE = 2, OPEN_PRIVATECACHE = 0x40000,
	BUSY_TIMEOUT = 5000, /* milliseconds */
	FCNTL_PERSIST_WAL = 10,
	CONFIG_FOREIGN_KEYS = 1002, CONFIG_LOAD_EXTENSION = 1005, CONFIG_NO_CHECKPOINT = 1006,
	CONFIG_DEFENSIVE = 1010, CONFIG_TRUSTED_SCHEMA = 1017,
	LIMIT_LENGTH = 0, LIMIT_ATTACHED = 7, LIMIT_THREADS = 11,
};

/* Authorizer action codes. */
enum {
	CREATE_INDEX = 1, CREATE_TABLE = 2, CREATE_TRIGGER = 7, CREATE_VIEW = 8, DELETE = 9, DROP_INDEX = 10, DROP_TABLE = 11,
	DROP_TRIGGER = 16, DROP_VIEW = 17, INSERT = 18, PRAGMA = 19, READ = 20, SELECT = 21, TRANSACTION = 22, UPDATE = 23,
	ALTER_TABLE = 26, REINDEX = 27, ANALYZE = 28, CREATE_VTABLE = 29, DROP_VTABLE = 30, FUNCTION = 31, SAVEPOINT = 32, RECURSIVE = 33,
};

/* Pragmas that only report information, with or without an argument. */
static const char *const tell[] = {
	"collation_list", "compile_options", "data_version", "database_list", "foreign_key_check", "foreign_key_list", "freelist_count",
	"function_list", "index_info", "index_list", "index_xinfo", "integrity_check", "module_list", "page_count", "pragma_list",
	"quick_check", "table_info", "table_list", "table_xinfo", 0,
};
/* Pragmas that may be read, that is, used without an argument. */
static const char *const ask[] = {
	"application_id", "auto_vacuum", "busy_timeout", "cache_size", "defer_foreign_keys", "encoding", "foreign_keys", "journal_mode", "page_size",
	"query_only", "recursive_triggers", "schema_version", "synchronous", "user_version", 0,
};
/* Pragmas that may be set. */
static const char *const set[] = {"application_id", "defer_foreign_keys", "foreign_keys", "user_version", 0};
/* Allowed virtual table modules. They store their data in ordinary tables. */
static const char *const modules[] = {"fts3", "fts4", "fts5", "rtree", "rtree_i32", 0};
/* Denied functions, which have side effects. */
static const char *const effects[] = {"fts3_tokenizer", "load_extension", 0};

static int among(const char *const *list, const char *name) {
	for (; name && *list; list++) {
		if (strcasecmp(*list, name) == 0) return 1;
	}
	return 0;
}

/* authorize is the SQLite authorizer. It allows only the listed actions, pragmas and virtual table modules,
** and every function except those in effects. */
static int authorize(void *arg, int action, const char *first, const char *second, const char *schema, const char *by) {
	int may = 0;
	(void)arg, (void)schema, (void)by;
	switch (action) {
	case CREATE_INDEX: case CREATE_TABLE: case CREATE_TRIGGER: case CREATE_VIEW: case DELETE: case DROP_INDEX: case DROP_TABLE:
	case DROP_TRIGGER: case DROP_VIEW: case INSERT: case READ: case SELECT: case TRANSACTION: case UPDATE: case ALTER_TABLE:
	case REINDEX: case ANALYZE: case DROP_VTABLE: case SAVEPOINT: case RECURSIVE:
		may = 1;
		break;
	case PRAGMA:
		may = among(tell, first) || among(second ? set : ask, first);
		break;
	case CREATE_VTABLE:
		may = among(modules, second);
		break;
	case FUNCTION:
		may = !among(effects, second);
		break;
	}
	return may ? OK : DENY;
}

/* committed is the WAL hook, which counts commits. Installing it also disables SQLite's automatic
** checkpoints, which are the node's job. */
static int committed(void *arg, sqlite3 *db, const char *schema, int frames) {
	struct connection *c = arg;
	(void)db, (void)schema, (void)frames;
	c->commits++;
	return OK;
}

int connection_open(struct connection *c, const char *path, int write, int keys, int max_value) {
	int on = 1, rc = sqlite3_open_v2(path, &c->db, (write ? OPEN_READWRITE : OPEN_READONLY) | OPEN_PRIVATECACHE, "unix");
	if (rc != OK) return rc;
	sqlite3_busy_timeout(c->db, BUSY_TIMEOUT);
	sqlite3_db_config(c->db, CONFIG_FOREIGN_KEYS, keys, (int *)0);
	sqlite3_db_config(c->db, CONFIG_LOAD_EXTENSION, 0, (int *)0);
	sqlite3_db_config(c->db, CONFIG_NO_CHECKPOINT, 1, (int *)0);
	sqlite3_db_config(c->db, CONFIG_DEFENSIVE, 1, (int *)0);
	sqlite3_db_config(c->db, CONFIG_TRUSTED_SCHEMA, 0, (int *)0);
	sqlite3_file_control(c->db, "main", FCNTL_PERSIST_WAL, &on);
	sqlite3_limit(c->db, LIMIT_LENGTH, max_value);
	sqlite3_limit(c->db, LIMIT_ATTACHED, 0);
	sqlite3_limit(c->db, LIMIT_THREADS, 0);
	rc = sqlite3_exec(c->db, "PRAGMA temp_store = MEMORY", 0, 0, 0); /* keep temporary data in memory, so that a large sort cannot fill the disk */
	sqlite3_wal_hook(c->db, committed, c);
	sqlite3_set_authorizer(c->db, authorize, 0);
	return rc;
}

/* connection_prepare compiles the first statement in sql and stores its length in *used. */
int connection_prepare(struct connection *c, const char *sql, int length, sqlite3_stmt **s, int *used) {
	const char *rest = sql;
	int rc = sqlite3_prepare_v3(c->db, sql, length, 0, s, &rest);
	*used = (int)(rest - sql);
	return rc;
}

/* connection_keys reports whether foreign keys are enforced. */
int connection_keys(struct connection *c) {
	int on = 0;
	sqlite3_db_config(c->db, CONFIG_FOREIGN_KEYS, -1, &on);
	return on;
}

/* SQLITE_TRANSIENT: SQLite makes its own copy of the bound value. */
#define TRANSIENT ((void (*)(void *))-1)

int statement_bind_text(sqlite3_stmt *s, int at, const char *text, int length) { return sqlite3_bind_text(s, at, text, length, TRANSIENT); }

int statement_bind_blob(sqlite3_stmt *s, int at, const void *bytes, int length) {
	return length ? sqlite3_bind_blob(s, at, bytes, length, TRANSIENT) : sqlite3_bind_zeroblob(s, at, 0);
}
