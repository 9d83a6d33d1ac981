/* The C side of a connection. It reduces the number of cgo calls: most functions do several things and
** leave their results in struct connection, which Go reads directly. */
#include "sqlite.h"

/* A column of the current row. The bytes pointer is valid until the statement is stepped or reset. */
struct cell {
	int kind; /* SQLite's datatype code */
	int length;
	int64_t integer;
	double real;
	const void *bytes;
};

/* A pragma that each client may set for itself, and its value on a new connection. */
struct setting {
	const char *name, *initial;
};

#define VFS_NAME "lsnode-sql" /* see tempfile.c */

enum { MAX_SETTING_VALUE = 20, DEFAULT_BUSY_MS = 5000 };

/* The result of statement_step if there is a row, but not enough memory to read it. */
enum { ROW_UNREADABLE = -1 };

struct connection {
	sqlite3 *db;
	int commits;    /* number of commits that have written to the WAL since Go last reset this field */
	int committing; /* set when a write transaction on main reaches its commit, in any journal mode; Go resets it */
	int internal; /* the engine's own SQL is running, which the authorizer does not check */

	/* SQLite's transaction state and change counters, copied after a statement is prepared or reset and after
	** the engine runs its own SQL. */
	int autocommit, reading, writing;
	int temp_open; /* a statement has referred to the temp database, so PRAGMA database_list shows it */
	int64_t rowid, changes, total;

	int64_t data_version; /* the value of PRAGMA data_version for clients; see dataversion.c */

	/* The current row. The version field is the number of times that SQLite has recompiled its statement. */
	struct cell *cells;
	int columns, capacity, version;

	/* Limits for the running statement. While it runs, another thread may write only the canceled field. */
	int64_t deadline; /* milliseconds on the monotonic clock; 0 means no limit */
	int expired;      /* a check has found that the deadline has passed */
	int32_t canceled;
	int busy_ms, waited_ms; /* the client's busy timeout, and the part of it already spent waiting for a turn to write */
	int64_t busy_since;

	/* State that makes changes() and total_changes() return the current client's values on a pooled connection.
	** See functions.c. */
	int inherit_changes; /* SQLite's count is the previous client's, and client_changes replaces it */
	int64_t client_changes, total_offset;
	int stepping_write; /* the running statement writes */
	int needs_changes;  /* changes() has aborted that statement, which must be repeated after set_changes */

	/* Facts that SQLite's authorizer callback records. All but has_temp refer to the statement that was prepared
	** last. */
	int has_temp;      /* the temp database may have been changed */
	int setting;       /* the pragma that the statement sets, as an index for setting_at, or -1 */
	char setting_value[MAX_SETTING_VALUE + 1];
	char *dropped;     /* the table that the statement drops, or NULL */
	char *also_writes; /* another table that the DROP TABLE may change, or NULL */
	int drops_temp;    /* the dropped table is temporary */
	char *altered;     /* the table of the main database that the statement alters, or NULL */
	int renames;       /* the statement renames a table */
};

int connection_open(struct connection *c, const char *path, int write, int max_value, int temp_files);
void connection_close(struct connection *c);
int connection_exec(struct connection *c, const char *sql);
int connection_prepare(struct connection *c, const char *sql, int length, int cached, sqlite3_stmt **s, int *used);
void connection_begin_client(struct connection *c, int64_t rowid, int64_t changes, int64_t total);
void connection_limit(struct connection *c, int64_t ms, int waited_ms);
int connection_foreign_keys(struct connection *c, int on);
void connection_writable_schema(struct connection *c, int on);
int connection_read_only(struct connection *c);
int statement_bind_text(sqlite3_stmt *s, int at, const char *text, int length);
int statement_bind_blob(sqlite3_stmt *s, int at, const void *bytes, int length);
int statement_step(struct connection *c, sqlite3_stmt *s, int want_row);
void statement_reset(struct connection *c, sqlite3_stmt *s);

/* authorize.c */
authorizer authorize;
const struct setting *setting_at(int i);
int setting_value_valid(const char *value);

/* dataversion.c */
int register_data_version(struct connection *c);

/* functions.c */
int register_functions(struct connection *c);
int64_t client_changes(struct connection *c);
int set_changes(struct connection *c);
