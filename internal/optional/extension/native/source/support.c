/*
** This file decides whether the extension may load into a connection.
**
** Commits cannot wait reliably if several connections share a cache. SQLite stores a commit's pending WAL notification in
** the cache, and passes it to the hook of whichever connection next finishes a statement. The writer's hook then does not
** run. The writer could wait in its trace callback instead, but only the hook can make the statement fail: sqlite3_step
** overwrites the statement's result after the trace callback. A lock cannot reserve the notification either, because no
** callback shows when another connection has finished checking for one.
*/
#include "support.h"
#include "reopen.h"
#include <string.h>

/* has_option reports whether the URI that opened a database's cache has the parameter name=value. */
static int has_option(const char *path, const char *name, const char *value) {
	const char *found = sqlite3_uri_parameter(path, name);
	return found && strcmp(found, value) == 0;
}

/* is_read_only reports whether the URI that opened a database's cache rules out writes. */
static int is_read_only(const char *path) {
	return has_option(path, "mode", "ro") || has_option(path, "immutable", "1") || has_option(path, "immutable", "true");
}

/* shares_writable_file reports whether another connection uses the cache of a database file that can be written.
**
** SQLite reports sharing only for the connection as a whole. Sharing a database in memory or a read-only file is
** harmless, so if either may explain the report, only the writable files' URIs count. Otherwise, this function also
** detects SQLITE_OPEN_SHAREDCACHE and sqlite3_enable_shared_cache. */
static int shares_writable_file(sqlite3 *db) {
	enum { TEMP = 1 }; /* the index of the temporary database, which is never shared */
	const char *schema;
	int explained = 0, writable = 0, requested = 0;
	if (!shares_any_cache(db)) return 0;
	for (int i = 0; (schema = schema_name(db, i)) != NULL; i++) {
		const char *path = sqlite3_db_filename(db, schema);
		if (!path || !path[0] || has_option(path, "vfs", "memdb")) { /* older versions return a path for memdb */
			explained |= i != TEMP;
		} else if (is_read_only(path)) {
			explained |= has_option(path, "cache", "shared");
		} else {
			writable = 1;
			requested |= has_option(path, "cache", "shared");
		}
	}
	return explained ? requested : writable;
}

const char *unsupported(sqlite3 *db) {
	if (sqlite3_libversion_number() < 3014000) return "lsnode: this SQLite is too old; version 3.14 or later is required";
	if (!SQLITE_HAS(trace_v2)) return "lsnode: this SQLite was built with SQLITE_OMIT_TRACE; use a build without that option";
	if (!SQLITE_HAS(wal_hook)) return "lsnode: this SQLite was built with SQLITE_OMIT_WAL; use a build without that option";
	if (shares_writable_file(db)) {
		return "lsnode: commits cannot wait while connections share a cache; "
			"open the database without cache=shared or SQLITE_OPEN_SHAREDCACHE";
	}
	return NULL;
}
