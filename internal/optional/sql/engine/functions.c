/* SQL functions that the engine adds or replaces. */
#include "connection.h"

enum { NOMEM = 7, UTF8 = 1, DETERMINISTIC = 0x800, INNOCUOUS = 0x200000 };

/* client_changes returns the value of the SQL function changes() for the current client. Clients share pooled
** connections, and SQLite has no API to set that counter. Until the client runs a statement that updates the
** counter, it belongs to the previous client, so the value saved from the client's session is returned instead. */
int64_t client_changes(struct connection *c) {
	return c->inherit_changes ? c->client_changes : sqlite3_changes64(c->db);
}

/* set_changes sets SQLite's own counter to the client's value, by changing that many rows of a scratch table. It
** also restores the other counters to their values before the aborted statement. */
int set_changes(struct connection *c) {
	int64_t rowid = c->rowid, total = c->total + c->total_offset;
	char *sql = sqlite3_mprintf("CREATE TEMP TABLE lsnode_changes(unused);"
		"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT 1 FROM n LIMIT %lld) "
		"REPLACE INTO temp.lsnode_changes(rowid) SELECT i FROM n;"
		"DROP TABLE temp.lsnode_changes", (long long)c->client_changes);
	if (!sql) return NOMEM;
	int rc = connection_exec(c, sql);
	sqlite3_free(sql);
	if (rc) c->has_temp = 1; /* The table may remain. */
	connection_begin_client(c, rowid, c->changes, total);
	return rc;
}

/* changes implements the SQL function of that name. During a write, SQLite sets its counter after each statement of
** a trigger and restores it when the trigger ends, so the previous client's count cannot be told from a new one.
** changes then aborts the write, and statement_step repeats it with the right count. Writes that do not call
** changes() pay nothing for this. */
static void changes(sqlite3_context *context, int argc, sqlite3_value **argv) {
	struct connection *c = sqlite3_user_data(context);
	(void)argc, (void)argv;
	if (c->inherit_changes && c->stepping_write) {
		c->needs_changes = 1;
		sqlite3_result_error(context, "changes() is not set", -1);
		return;
	}
	sqlite3_result_int64(context, client_changes(c));
}

static void total_changes(sqlite3_context *context, int argc, sqlite3_value **argv) {
	struct connection *c = sqlite3_user_data(context);
	(void)argc, (void)argv;
	sqlite3_result_int64(context, sqlite3_total_changes64(c->db) + c->total_offset);
}

static int is_letter(unsigned char ch) { return (ch | 0x20) >= 'a' && (ch | 0x20) <= 'z'; }

/* soundex_digit returns the Soundex digit for a byte, or '0' if it has none. Like SQLite, it ignores the high bit. */
static char soundex_digit(unsigned char ch) {
	ch &= 0x7f;
	return is_letter(ch) ? "01230120022455012623010202"[(ch | 0x20) - 'a'] : '0';
}

/* soundex implements SQLite's optional SQL function of that name. Debian's SQLite includes it, but go-sqlite3 has
** no build tag to enable it. */
static void soundex(sqlite3_context *context, int argc, sqlite3_value **argv) {
	const unsigned char *text = sqlite3_value_text(argv[0]);
	char code[] = "?000";
	(void)argc;
	while (text && *text && !is_letter(*text)) text++;
	if (text && *text) {
		code[0] = *text & ~0x20;
		for (int n = 1; n < 4 && text[1]; text++) {
			char digit = soundex_digit(text[1]);
			if (digit != '0' && digit != soundex_digit(text[0])) code[n++] = digit;
		}
	}
	sqlite3_result_text(context, code, 4, TRANSIENT);
}

int register_functions(struct connection *c) {
	int rc = sqlite3_create_function(c->db, "changes", 0, UTF8 | INNOCUOUS, c, changes, 0, 0);
	if (!rc) rc = sqlite3_create_function(c->db, "total_changes", 0, UTF8 | INNOCUOUS, c, total_changes, 0, 0);
	if (!rc) rc = sqlite3_create_function(c->db, "soundex", 1, UTF8 | INNOCUOUS | DETERMINISTIC, 0, soundex, 0, 0);
	return rc;
}
