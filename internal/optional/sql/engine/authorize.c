/* SQLite's authorizer callback, which decides what clients' SQL may do and records facts about each statement. */
#include "connection.h"
#include <string.h>
#include <strings.h>

enum { OK = 0, DENY = 1, IGNORE = 2 };

/* Authorizer action codes. */
enum {
	CREATE_INDEX = 1, CREATE_TABLE = 2, CREATE_TRIGGER = 7, CREATE_VIEW = 8, DELETE = 9, DROP_INDEX = 10, DROP_TABLE = 11,
	DROP_TRIGGER = 16, DROP_VIEW = 17, INSERT = 18, PRAGMA = 19, READ = 20, SELECT = 21, TRANSACTION = 22, UPDATE = 23,
	ALTER_TABLE = 26, REINDEX = 27, ANALYZE = 28, CREATE_VTABLE = 29, DROP_VTABLE = 30, FUNCTION = 31, SAVEPOINT = 32, RECURSIVE = 33,
	CREATE_TEMP_INDEX = 3, CREATE_TEMP_TABLE = 4, CREATE_TEMP_TRIGGER = 5, CREATE_TEMP_VIEW = 6,
	DROP_TEMP_INDEX = 12, DROP_TEMP_TABLE = 13, DROP_TEMP_TRIGGER = 14, DROP_TEMP_VIEW = 15,
};

/* Pragmas that report information, and are allowed with or without an argument. */
static const char *const unrestricted[] = {
	"collation_list", "compile_options", "data_version", "database_list", "foreign_key_check", "foreign_key_list", "freelist_count",
	"function_list", "index_info", "index_list", "index_xinfo", "integrity_check", "module_list", "page_count", "pragma_list",
	"quick_check", "shrink_memory", "table_info", "table_list", "table_xinfo", 0,
};
/* Pragmas that access the database's header. Setting one is an ordinary write. */
static const char *const header[] = {"application_id", "user_version", 0};
/* Pragmas that may be read but not set. As an exception, journal_mode may be set to WAL. */
static const char *const read_only[] = {"auto_vacuum", "encoding", "journal_mode", "max_page_count", "page_size", "schema_version", 0};
/* Pragmas that may be read, and whose assignments are ignored. Client libraries set them when they connect. The
** assignments would change no query result, but would override how the node manages durability, disk space and
** memory. */
static const char *const ignored[] = {
	"cache_spill", "checkpoint_fullfsync", "fullfsync", "journal_size_limit", "mmap_size", "synchronous", "temp_store", "threads", 0,
};
/* Pragmas that a client may set for itself, with their initial values. Clients share pooled connections, so the
** engine applies a client's values to each connection that the client borrows. */
static const struct setting settings[] = {
	{"analysis_limit", "0"}, {"automatic_index", "1"}, {"busy_timeout", "5000"}, {"cache_size", "-2000"},
	{"case_sensitive_like", "0"}, {"cell_size_check", "0"}, {"defer_foreign_keys", "0"}, {"foreign_keys", "1"},
	{"full_column_names", "0"}, {"ignore_check_constraints", "0"}, {"legacy_alter_table", "0"}, {"query_only", "0"},
	{"read_uncommitted", "0"}, {"recursive_triggers", "0"}, {"reverse_unordered_selects", "0"}, {"secure_delete", "0"},
	{"short_column_names", "1"}, {"trusted_schema", "1"}, {0, 0},
};
/* Allowed virtual table modules. They access only the database itself. */
static const char *const modules[] = {"dbstat", "fts3", "fts3tokenize", "fts4", "fts4aux", "fts5", "fts5vocab", "rtree", "rtree_i32", 0};
/* SQL functions that clients may not call, because they have side effects. */
static const char *const effects[] = {"fts3_tokenizer", "load_extension", 0};

static int among(const char *const *list, const char *name) {
	for (; name && *list; list++) {
		if (strcasecmp(*list, name) == 0) return 1;
	}
	return 0;
}

/* setting_at returns entry i of the table of pragmas that a client may set. The entry that ends the table has a
** NULL name. */
const struct setting *setting_at(int i) { return &settings[i]; }

/* setting_value_valid reports whether a pragma value is a short word or integer. Such a value needs no escaping
** in SQL, or in the token that carries a client's settings between requests. */
int setting_value_valid(const char *value) {
	size_t n = strspn(value, "+-0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ");
	return n > 0 && n <= MAX_SETTING_VALUE && value[n] == 0;
}

static int is_temp(const char *schema) { return schema && strcasecmp(schema, "temp") == 0; }

static int authorize_pragma(struct connection *c, const char *name, const char *value, const char *schema) {
	if (among(unrestricted, name)) return OK;
	if (among(header, name)) {
		if (value && is_temp(schema)) c->has_temp = 1;
		return OK;
	}
	/* The count starts again if a client drops its temporary objects and then changes connections. */
	if (strcasecmp(name, "schema_version") == 0 && is_temp(schema)) return DENY;
	if (among(ignored, name)) return value ? IGNORE : OK;
	if (among(read_only, name)) {
		return !value || (strcasecmp(name, "journal_mode") == 0 && strcasecmp(value, "wal") == 0) ? OK : DENY;
	}
	for (int i = 0; settings[i].name; i++) {
		if (strcasecmp(settings[i].name, name) != 0) continue;
		/* PRAGMA busy_timeout reports the timeout of SQLite's own busy handler, so install that handler with the
		** client's timeout. The engine's handler is reinstalled after the statement is prepared. */
		if (strcasecmp(name, "busy_timeout") == 0) sqlite3_busy_timeout(c->db, c->busy_ms);
		if (!value) return OK;
		if (!setting_value_valid(value) || (schema && strcasecmp(schema, "main") != 0)) return DENY;
		c->setting = i;
		strcpy(c->setting_value, value);
		return OK;
	}
	return DENY;
}

/* note_write records the first other table that a DROP TABLE may write through a foreign key action or a trigger.
** It ignores SQLite's internal tables, and does nothing for other statements. */
static int note_write(struct connection *c, const char *table) {
	if (!c->dropped || c->also_writes || strcasecmp(table, c->dropped) == 0 || strncasecmp(table, "sqlite_", 7) == 0) return OK;
	return (c->also_writes = sqlite3_mprintf("%s", table)) ? OK : DENY;
}

/* authorize is SQLite's authorizer callback. For a client's SQL, it allows only the actions, pragmas and virtual
** table modules that this file lists. It allows every SQL function that is not on a short denylist. The engine's
** own SQL is not checked. */
int authorize(void *arg, int action, const char *first, const char *second, const char *schema, const char *by) {
	struct connection *c = arg;
	(void)by;
	if (c->internal) return OK;
	switch (action) {
	case CREATE_INDEX: case CREATE_TABLE: case CREATE_TRIGGER: case CREATE_VIEW: case DROP_INDEX: case DROP_TRIGGER:
	case DROP_VIEW: case READ: case SELECT: case TRANSACTION: case REINDEX: case ANALYZE:
	case DROP_VTABLE: case SAVEPOINT: case RECURSIVE: case DROP_TEMP_INDEX: case DROP_TEMP_TRIGGER: case DROP_TEMP_VIEW:
		return OK;
	case CREATE_TEMP_INDEX: case CREATE_TEMP_TABLE: case CREATE_TEMP_TRIGGER: case CREATE_TEMP_VIEW:
		c->has_temp = 1;
		return OK;
	case INSERT: /* This detects objects named temp.NAME, because creating one inserts into the temp schema table. */
		if (is_temp(schema)) c->has_temp = 1;
		return note_write(c, first);
	case DELETE: case UPDATE:
		return note_write(c, first);
	case DROP_TABLE: case DROP_TEMP_TABLE:
		c->drops_temp = is_temp(schema);
		return c->dropped || (c->dropped = sqlite3_mprintf("%s", first)) ? OK : DENY;
	case ALTER_TABLE: /* For this action, the first argument is the schema. */
		return c->altered || is_temp(first) || (c->altered = sqlite3_mprintf("%s", second)) ? OK : DENY;
	case PRAGMA:
		return authorize_pragma(c, first, second, schema);
	case CREATE_VTABLE:
		return among(modules, second) ? OK : DENY;
	case FUNCTION:
		if (strcmp(second, "sqlite_rename_table") == 0) c->renames = 1; /* ALTER TABLE ... RENAME TO calls it. */
		return among(effects, second) ? DENY : OK;
	}
	return DENY;
}
