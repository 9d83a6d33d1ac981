/* The C side of a connection. It exists to make few cgo calls: each function does several things and leaves
** its results in struct connection, which Go reads directly. */
#include "sqlite.h"

/* A column of the current row. bytes is valid until the statement is stepped or reset. */
struct cell {
	int kind; /* SQLite's datatype code */
	int length;
	int64_t integer;
	double real;
	const void *bytes;
};

/* A pragma that belongs to a client's stream, and its value on a new connection. */
struct setting {
	const char *name, *initial;
};

enum { MAX_SETTING_VALUE = 20, DEFAULT_BUSY_MS = 5000 };

/* The result of statement_step if there is a row, but not enough memory to read it. */
enum { ROW_UNREADABLE = -1 };

struct connection {
	sqlite3 *db;
	int commits;    /* commits that have written to the WAL */
	int committing; /* a write transaction has reached its commit, in any journal mode */
	int internal; /* the engine's own SQL is running, which the authorizer does not check */

	/* The state after the last call that may have changed it. */
	int autocommit, writing;
	int64_t rowid, changes, total;

	/* The current row. version is the number of times that SQLite has recompiled its statement. */
	struct cell *cells;
	int columns, capacity, version;

	/* Limits for the running statement. Only canceled may be written by another thread. */
	int64_t deadline; /* milliseconds on the monotonic clock; 0 if no client statement is running */
	int expired;      /* the deadline has passed */
	int32_t canceled;
	int busy_ms, waited_ms; /* the client's busy timeout, and the part already spent in the writers' queue */
	int64_t busy_since;

	/* The client's values of changes() and total_changes(); see functions.c. */
	int inherit_changes;
	int64_t client_changes, total_offset, total_at_start;

	/* Observations of the authorizer. All but has_temp refer to the statement that was prepared last. */
	int has_temp;      /* the temp schema may contain objects */
	int setting;       /* index in settings of the pragma that the statement sets, or -1 */
	char setting_value[MAX_SETTING_VALUE + 1];
	char *dropped;     /* the table that the statement drops, or NULL */
	char *also_writes; /* another table that dropping it may change, or NULL */
};

int connection_open(struct connection *c, const char *path, int write, int max_value);
void connection_close(struct connection *c);
int connection_exec(struct connection *c, const char *sql);
int connection_prepare(struct connection *c, const char *sql, int length, sqlite3_stmt **s, int *used);
void connection_begin_client(struct connection *c, int64_t rowid, int64_t changes, int64_t total);
void connection_limit(struct connection *c, int64_t ms, int waited_ms);
int connection_foreign_keys(struct connection *c, int on);
int connection_read_only(struct connection *c);
int statement_bind_text(sqlite3_stmt *s, int at, const char *text, int length);
int statement_bind_blob(sqlite3_stmt *s, int at, const void *bytes, int length);
int statement_step(struct connection *c, sqlite3_stmt *s, int want_row);
void statement_reset(struct connection *c, sqlite3_stmt *s);

/* authorize.c */
authorizer authorize;
const struct setting *setting_at(int i);
int setting_value_valid(const char *value);

/* functions.c */
int register_functions(struct connection *c);
int64_t client_changes(struct connection *c);
