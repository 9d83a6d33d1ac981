/*
** lsnode_exec sends a statement and its arguments to the node, each encoded as a type letter, a length, a
** colon and the bytes. The node runs the statement on the primary and waits, up to the timeout, until the
** effects are visible locally. It then responds with a value in the same encoding.
**
** The statement runs with the calling connection's settings, such as foreign_keys. They travel in an SQL
** comment before the statement, which a node of an earlier version ignores.
**
** If the database is not replicated, as on a developer's machine, the statement runs on a second
** connection, so that it is a separate transaction there too.
*/
#include "exec.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { HEAD = 24 }; /* maximum size of a value's prefix: type letter, length and colon */

enum { SETTINGS = 256 }; /* maximum size of the settings as text */

/* Settings that change the effect of a statement and are off by default, each with a query that returns 1 if
** it is on. The node accepts these and foreign_keys: see knownSettings in settings.go. */
static const struct { const char *name, *query; } optional[] = {
	{"recursive_triggers", "PRAGMA recursive_triggers"},
	{"ignore_check_constraints", "PRAGMA ignore_check_constraints"},
	{"legacy_alter_table", "PRAGMA legacy_alter_table"},
	{"case_sensitive_like", "SELECT 'a' NOT LIKE 'A'"}, /* this pragma cannot be read, so test its effect */
};

/* is_on runs a query that tests a setting, and reports whether the setting is on. If the query fails, as when
** the application's authorizer denies it, the setting counts as off. */
static int is_on(sqlite3 *db, const char *query) {
	sqlite3_stmt *s = NULL;
	int on = sqlite3_prepare_v2(db, query, -1, &s, NULL) == SQLITE_OK && s && sqlite3_step(s) == SQLITE_ROW &&
		sqlite3_value_int64(sqlite3_column_value(s, 0)) != 0;
	sqlite3_finalize(s);
	return on;
}

/* read_settings builds the PRAGMA statements that reproduce db's settings. It writes them to the pragmas
** buffer, which must hold SETTINGS bytes. */
static void read_settings(sqlite3 *db, int archive, char *pragmas) {
	int keys = 0;
	sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &keys);
	int used = snprintf(pragmas, SETTINGS, "PRAGMA foreign_keys=%s;", keys ? "ON" : "OFF");
	for (size_t i = 0; i < sizeof optional / sizeof *optional; i++) {
		if (is_on(db, optional[i].query)) used += snprintf(pragmas + used, SETTINGS - used, "PRAGMA %s=ON;", optional[i].name);
	}
	/* This is archiveSetting in settings.go. SQLite ignores a pragma that it does not know. */
	if (archive) snprintf(pragmas + used, SETTINGS - used, "PRAGMA lsnode_commit_waits=archive;");
}

static void put(char **at, char type, const void *bytes, int length) {
	*at += snprintf(*at, HEAD, "%c%d:", type, length);
	if (length) memcpy(*at, bytes, length);
	*at += length;
}

/* put_statement encodes the statement as a text value, preceded by an SQL comment that holds the pragmas. */
static void put_statement(char **at, const char *pragmas, sqlite3_value *statement) {
	char comment[SETTINGS + HEAD];
	int prefix = snprintf(comment, sizeof comment, "/*lsnode:%s*/", pragmas);
	const void *bytes = sqlite3_value_text(statement);
	int length = sqlite3_value_bytes(statement);
	*at += snprintf(*at, HEAD + sizeof comment, "t%d:%s", prefix + length, comment);
	if (length) memcpy(*at, bytes, length);
	*at += length;
}

/* encode returns the statement and its arguments as a request payload, which the caller frees with
** sqlite3_free. It returns NULL if the payload cannot be allocated. */
static char *encode(const char *pragmas, int count, sqlite3_value **args, size_t *length) {
	long long room = SETTINGS + HEAD;
	for (int i = 0; i < count; i++) room += 2 * HEAD + sqlite3_value_bytes(args[i]);
	char *message = room < 0x7fffffff ? sqlite3_malloc((int)room) : NULL, *at = message, text[HEAD];
	if (message) put_statement(&at, pragmas, args[0]);
	for (int i = 1; message && i < count; i++) {
		double real;
		long long integer;
		switch (sqlite3_value_type(args[i])) {
		case SQLITE_INTEGER:
			put(&at, 'i', text, snprintf(text, sizeof text, "%lld", sqlite3_value_int64(args[i])));
			break;
		case SQLITE_FLOAT: /* send the bit pattern, because decimal formatting depends on the locale */
			real = sqlite3_value_double(args[i]);
			memcpy(&integer, &real, sizeof real);
			put(&at, 'f', text, snprintf(text, sizeof text, "%lld", integer));
			break;
		case SQLITE_TEXT: {
			const void *bytes = sqlite3_value_text(args[i]); /* call before sqlite3_value_bytes, because it may convert from UTF-16 */
			put(&at, 't', bytes, sqlite3_value_bytes(args[i]));
			break;
		}
		case SQLITE_BLOB: {
			const void *bytes = sqlite3_value_blob(args[i]);
			put(&at, 'b', bytes, sqlite3_value_bytes(args[i]));
			break;
		}
		default:
			put(&at, 'n', "", 0);
		}
	}
	*length = at - message;
	return message;
}

/* give decodes the node's response value and makes it the SQL function's result. */
static void give(sqlite3_context *ctx, const char *value, size_t size) {
	const char *bytes = size ? memchr(value, ':', size) : NULL;
	long long integer;
	double real;
	if (!bytes) {
		sqlite3_result_null(ctx);
		return;
	}
	int length = (int)(value + size - ++bytes);
	switch (value[0]) {
	case 'i':
	case 'f':
		integer = node_number(bytes);
		memcpy(&real, &integer, sizeof real);
		if (value[0] == 'i') sqlite3_result_int64(ctx, integer);
		else sqlite3_result_double(ctx, real);
		break;
	case 't':
		sqlite3_result_text(ctx, bytes, length, SQLITE_TRANSIENT);
		break;
	case 'b':
		sqlite3_result_blob(ctx, bytes, length, SQLITE_TRANSIENT);
		break;
	default:
		sqlite3_result_null(ctx);
	}
}

/* alone implements lsnode_exec for an unreplicated database: it runs the statement on a second connection. */
static void alone(sqlite3_context *ctx, sqlite3 *db, const char *pragmas, int timeout, int count, sqlite3_value **args) {
	sqlite3 *other = NULL;
	sqlite3_stmt *s = NULL, *second = NULL;
	const char *rest = "";
	int rc = sqlite3_open_v2(sqlite3_db_filename(db, "main"), &other, SQLITE_OPEN_READWRITE | SQLITE_OPEN_PRIVATECACHE, NULL);
	if (rc == SQLITE_OK) sqlite3_busy_timeout(other, timeout);
	if (rc == SQLITE_OK) rc = sqlite3_exec(other, pragmas, NULL, NULL, NULL);
	if (rc == SQLITE_OK) rc = sqlite3_prepare_v2(other, (const char *)sqlite3_value_text(args[0]), -1, &s, &rest);
	if (rc == SQLITE_OK && (sqlite3_prepare_v2(other, rest, -1, &second, NULL) != SQLITE_OK || second)) {
		sqlite3_result_error(ctx, "lsnode_exec: there is more than one statement; call it once for each", -1);
		goto done;
	}
	for (int i = 1; i < count && rc == SQLITE_OK; i++) rc = sqlite3_bind_value(s, i, args[i]);
	if (rc == SQLITE_OK && s) {
		int rows = 0;
		while ((rc = sqlite3_step(s)) == SQLITE_ROW) {
			if (rows++ == 0) sqlite3_result_value(ctx, sqlite3_column_value(s, 0));
		}
		if (rc == SQLITE_DONE) {
			if (sqlite3_column_count(s) == 0) sqlite3_result_int64(ctx, sqlite3_changes(other));
			rc = SQLITE_OK;
		}
	}
	if (rc != SQLITE_OK) {
		sqlite3_result_error(ctx, other ? sqlite3_errmsg(other) : "out of memory", -1);
		sqlite3_result_error_code(ctx, rc);
	}
done:
	sqlite3_finalize(second);
	sqlite3_finalize(s);
	sqlite3_close(other);
}

/* starts_transaction reports whether sql starts with BEGIN or SAVEPOINT. Such a statement would succeed, but its
** transaction would end with the call, and the caller's next statements would commit one by one. */
static int starts_transaction(const char *sql) {
	if (!sql) return 0;
	sql += strspn(sql, " \t\r\n");
	return strncasecmp(sql, "BEGIN", 5) == 0 || strncasecmp(sql, "SAVEPOINT", 9) == 0;
}

void exec(sqlite3_context *ctx, sqlite3 *db, struct node *n, int waits, int archive, int timeout, int count, sqlite3_value **args) {
	int writes = sqlite3_libversion_number() < HAS_TXN_STATE ? !sqlite3_get_autocommit(db) : sqlite3_txn_state(db, "main") == SQLITE_TXN_WRITE;
	const char *wrong = NULL;
	char reply[LINE_MAX_BYTES], pragmas[SETTINGS], *value = NULL;
	size_t length = 0, size = 0;
	if (count < 1 || sqlite3_value_type(args[0]) != SQLITE_TEXT) wrong = "lsnode_exec: expected a statement followed by its arguments";
	else if (starts_transaction((const char *)sqlite3_value_text(args[0])))
		wrong = "lsnode_exec: a transaction cannot span calls; use one statement, or run the transaction on the primary";
	else if (!n) wrong = "lsnode_exec: the database is in memory";
	else if (writes) wrong = "lsnode_exec: the statement would wait for this connection's own write transaction; run it directly, or after COMMIT";
	if (wrong) {
		sqlite3_result_error(ctx, wrong, -1);
		return;
	}
	read_settings(db, archive, pragmas);
	char *message = encode(pragmas, count, args, &length);
	if (!message) {
		sqlite3_result_error_code(ctx, SQLITE_NOMEM);
		return;
	}
	switch (node_exec(n, message, length, timeout, reply, &value, &size)) {
	case ANSWER_YES:
		give(ctx, value, size);
		sqlite3_free(value);
		break;
	case ANSWER_NOBODY:
		alone(ctx, db, pragmas, timeout, count, args);
		break;
	case ANSWER_UNSERVED:
		if (waits) sqlite3_result_error(ctx, reply, -1);
		else alone(ctx, db, pragmas, timeout, count, args);
		break;
	case ANSWER_NEVER:
		sqlite3_result_error(ctx, reply, -1);
		sqlite3_result_error_code(ctx, SQLITE_WARNING);
		break;
	case ANSWER_NO: /* if the error comes from SQLite, the message starts with the numeric result code */
		sqlite3_result_error(ctx, reply + strspn(reply, "0123456789 "), -1);
		if (node_number(reply) > 0) sqlite3_result_error_code(ctx, (int)node_number(reply));
	}
	sqlite3_free(message);
}
