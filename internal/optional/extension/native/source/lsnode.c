/*
** lsnode.so is an SQLite extension for an application's connections. By default it makes COMMIT wait until
** the transaction is durable on a quorum, and report an error if the node does not confirm that. It also
** lets a connection that has read a replica write once its node is primary. See docs/extension.md for
** usage.
**
**   statement starts ─▶ begins()    ─▶ switch a new database to WAL mode: mode.c
**                                   ─▶ clear a stale read-only state: reopen.c
**   commit completes ─▶ committed() ─▶ wait for the node to confirm it: node.c
**   write is reset   ─▶ ends()      ─▶ commit and wait, then make the reset return the outcome: result.c
**
** All state of a connection is in its struct connection and is accessed only by the thread using that
** connection. The extension starts no threads, and its only shared state is the pointer to SQLite's
** function table.
*/
#include "exec.h"
#include "mode.h"
#include "node.h"
#include "reopen.h"
#include "result.h"
#include "support.h"
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

void **lsnode_api;

/* The durability level that a commit waits for. The levels after UNSET are in order of strength. */
enum waits { UNSET, NO, MAJORITY, ARCHIVE };
static const char *const waits_names[] = {"", "no", "majority", "archive"};

enum {
	DEFAULT_TIMEOUT = 5000, /* milliseconds */
	MAX_SECONDS = 3600,
	ROLE_TIMEOUT = 500,     /* milliseconds to wait for the node's role before switching a database to WAL mode */
	REOPEN_PAUSE = 100000000, /* minimum nanoseconds between attempts by read statements to make the connection writable */
};

struct connection {
	sqlite3 *db;
	struct node *nodes;      /* one entry per database file used so far */
	enum waits waits;        /* durability level of commits; UNSET means majority if the database is replicated */
	enum waits transaction;  /* durability level for the open transaction only, or UNSET */
	long long applied;       /* start time of the commit that has used the transaction's level, or 0 */
	int timeout;             /* how long to wait for the node, in milliseconds */
	int checkpoint;          /* WAL size in frames at which a commit checkpoints; 0 disables this */
	int busy;                /* set while the extension runs its own statements, which the trace callback ignores */
	int probed;              /* the trace callback has run since is_traced cleared this flag */
	int inside;              /* the last statement started inside an explicit transaction */
	long long begun;         /* earliest time at which the pending commit can have started; 0 if unknown or already used */
	long long ended;         /* time at which the last statement finished or was reset */
	long long left;          /* when resetting an unfinished write committed it; 0 once the WAL hook has run */
	long long moment;        /* start time of the last commit, shared by all its databases */
	int hopeless;            /* lsnode_sync has reported, since the last commit, that a commit can never be confirmed */
	int place;               /* index of the database in the last WAL hook call */
	int result_offset;       /* the result of result_locate; 0 until a write is reset early */
	long long reopened;      /* when a read-only statement last tried to make the connection writable */
	char error[LINE_MAX_BYTES * 2]; /* why the last commit is unconfirmed; cleared by the next write or transaction */
};

/* node_of returns the extension's state for one of the connection's databases, creating it if necessary. It
** returns NULL if the database has no file. If allocation fails, it returns NULL and sets *rc to SQLITE_NOMEM. */
static struct node *node_of(struct connection *c, const char *schema, int *rc) {
	static const char suffix[] = SOCKET_SUFFIX;
	const char *path = sqlite3_db_filename(c->db, schema);
	*rc = SQLITE_OK;
	if (!path || !path[0]) return NULL;
	size_t length = strlen(path);
	for (struct node *n = c->nodes; n; n = n->next) {
		if (strncmp(n->path, path, length) == 0 && strcmp(n->path + length, suffix) == 0) return n;
	}
	struct node *n = sqlite3_malloc((int)(sizeof *n + length + sizeof suffix));
	if (!n) {
		*rc = SQLITE_NOMEM;
		return NULL;
	}
	memset(n, 0, sizeof *n);
	n->fd = -1;
	memcpy(n->path, path, length);
	memcpy(n->path + length, suffix, sizeof suffix);
	n->next = c->nodes;
	c->nodes = n;
	return n;
}

/* now returns CLOCK_MONOTONIC in nanoseconds, the same clock that the node uses. */
static long long now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000000000LL + t.tv_nsec;
}

/* another guesses whether this WAL hook call belongs to a new commit. The guess is needed if the application
** has replaced the trace callback, which normally reveals each new statement. SQLite calls the hook for a
** commit's databases in index order, so an index that does not increase means a new commit. A commit that
** touches only databases with higher indexes is mistaken for part of the previous commit. It then gets a
** start time that is too early, which only makes the node more cautious about confirming it. */
static int another(struct connection *c, const char *schema) {
	const char *name;
	int place = 0, last = c->place;
	while ((name = schema_name(c->db, place)) != NULL && strcmp(name, schema) != 0) place++;
	c->place = place;
	return !c->moment || (name && place <= last);
}

/* moment_of returns the start time of the commit that the WAL hook is reporting. The node uses that time to
** detect a failover since the commit. If a commit spans several databases, SQLite calls the hook for each,
** and each call waits for the node. All these calls must use the same time. Otherwise the node could lose and
** regain the primary role during the first wait, and the loss of the second database's commit would go
** unnoticed. */
static long long moment_of(struct connection *c, struct node *n, const char *schema) {
	int new = another(c, schema);
	if (c->begun || new) {
		c->moment = c->begun ? c->begun : now();
		for (struct node *other = c->hopeless ? c->nodes : NULL; other; other = other->next) other->doubted = 0; /* forget the unconfirmed commits: lsnode_sync has reported that one can never be confirmed */
		c->hopeless = 0;
	}
	c->begun = c->left = 0;
	n->told = c->moment;
	return c->moment;
}

/* doubt records the start time of an unconfirmed commit, unless an earlier one is already recorded for the
** database. The SQL function lsnode_sync later asks the node about all commits since that time. */
static void doubt(struct node *n, long long begun) {
	if (!n->doubted) n->doubted = begun;
}

/* doubt_others marks as unconfirmed every database that has had no WAL hook call for the current commit.
** SQLite skips the remaining calls once one has failed. */
static void doubt_others(struct connection *c) {
	const char *schema;
	int rc;
	for (int i = 0; (schema = schema_name(c->db, i)) != NULL; i++) node_of(c, schema, &rc);
	for (struct node *n = c->nodes; n; n = n->next) {
		if (n->told != c->moment) doubt(n, c->moment);
	}
}

/* is_traced reports whether the connection still has the extension's trace callback. SQLite has no call that returns the
** callback, so is_traced starts a statement. It does not run the statement to its end, which would call the WAL hook. */
static int is_traced(struct connection *c) {
	sqlite3_stmt *probe = NULL;
	int busy = c->busy;
	c->busy = 1;
	c->probed = 0;
	if (sqlite3_prepare_v2(c->db, "SELECT 1", -1, &probe, NULL) == SQLITE_OK) sqlite3_step(probe);
	sqlite3_finalize(probe);
	c->busy = busy;
	return c->probed;
}

/* level_now returns the durability level that a commit would have now.
**
** The trace callback normally ends a transaction's level. If the application has replaced that callback, the transaction
** may have ended unnoticed, so its level applies only if it is at least as strong as the connection's. */
static enum waits level_now(struct connection *c) {
	if (c->transaction == UNSET) return c->waits;
	int weaker = c->transaction < (c->waits == UNSET ? MAJORITY : c->waits);
	return weaker && !is_traced(c) ? c->waits : c->transaction;
}

/* level_of returns the durability level of the commit that started at the given time. A transaction's level ends after
** one commit, even without the trace callback. */
static enum waits level_of(struct connection *c, long long begun) {
	if (c->applied && c->applied != begun) c->transaction = UNSET;
	if (c->transaction != UNSET) c->applied = begun;
	return level_now(c);
}

/* warn_once prints the reason for ANSWER_UNSERVED, once for each connection and database. Most libraries show only
** "warning message" for a failed commit, and this failure repeats until an operator corrects the node's flags. */
static void warn_once(struct node *n, const char *reason) {
	if (!n->warned) dprintf(STDERR_FILENO, "lsnode.so: commits cannot be confirmed: %s\n", reason);
	n->warned = 1;
}

/* confirm waits until the node confirms the commit to a database. If the node does not, confirm sets
** c->error and returns SQLITE_WARNING. It does not wait if the durability level is NO. It also skips an
** unreplicated database, unless that is the main database and a level was set explicitly. */
static int confirm(struct connection *c, const char *schema) {
	int rc;
	char question[64], reply[LINE_MAX_BYTES];
	struct node *n = node_of(c, schema, &rc);
	if (!n) return rc;
	long long begun = moment_of(c, n, schema);
	enum waits waits = level_of(c, begun);
	int must = waits != UNSET && strcmp(schema, "main") == 0;
	if (waits == NO) {
		doubt(n, begun);
		return SQLITE_OK;
	}
	snprintf(question, sizeof question, "sync %s %lld", waits_names[waits == ARCHIVE ? ARCHIVE : MAJORITY], begun);
	enum answer answer = node_ask(n, question, c->timeout, must, reply);
	if (answer == ANSWER_YES || answer == ANSWER_NOBODY) return SQLITE_OK;
	if (answer == ANSWER_UNSERVED) warn_once(n, reply);
	doubt(n, begun);
	doubt_others(c);
	snprintf(c->error, sizeof c->error, "committed here, but not confirmed: %s", reply);
	return SQLITE_WARNING;
}

/* explain makes c->error the message that sqlite3_errmsg returns. When the WAL hook fails, sqlite3_step
** returns the generic SQLITE_ERROR, and the hook's own result code appears only after the statement is reset.
** Until then, only this message shows the application that the commit happened but is unconfirmed.
**
** explain returns 0 if its statement fails for another reason, as when an authorizer denies it. */
static int explain(struct connection *c) {
	int busy = c->busy;
	c->busy = 1;
	int rc = sqlite3_exec(c->db, "SELECT lsnode_error()", NULL, NULL, NULL);
	c->busy = busy;
	return rc == SQLITE_WARNING;
}

/* committed is the WAL hook. SQLite calls it after a commit, once per changed database, with the write lock
** already released. If the hook returns an error, the statement fails although its changes are committed. */
static int committed(void *arg, sqlite3 *db, const char *schema, int frames) {
	struct connection *c = arg;
	int rc = confirm(c, schema);
	if (rc == SQLITE_WARNING && !explain(c)) sqlite3_exec(db, "", NULL, NULL, NULL); /* clear the misleading error */
	if (c->checkpoint > 0 && frames >= c->checkpoint) sqlite3_wal_checkpoint(db, schema);
	return rc;
}

/* hook installs the function committed() as the WAL hook. SQLite's automatic checkpoints use the same hook,
** and PRAGMA wal_autocheckpoint takes it back. The argument of SQLite's own hook is the checkpoint threshold
** in frames. That threshold is saved in c->checkpoint, so that committed() can run the checkpoints instead.
** The replacement of an application's hook is logged, unless its argument is NULL or looks like a threshold. */
static void hook(struct connection *c) {
	void *was = sqlite3_wal_hook(c->db, committed, c);
	if (was == c) return;
	c->checkpoint = (uintptr_t)was <= INT_MAX ? (int)(uintptr_t)was : 0;
	if ((uintptr_t)was > INT_MAX) sqlite3_log(SQLITE_WARNING, "lsnode: another sqlite3_wal_hook of this connection was replaced and is no longer called");
}

/* mark calls reopen_mark for the connection's databases. The mark is set after a statement rather than when the
** extension is loaded, because an application that replaces the trace callback keeps the connection from recovering.
**
** So does an unfinished statement, even one that holds no lock. Any statement may be left unfinished, so a read-only
** connection has no mark while one runs. A writable connection keeps its mark, which saves the system calls. */
static void mark(struct connection *c, int blocked) {
	const char *schema;
	int rc;
	for (int i = 0; (schema = schema_name(c->db, i)) != NULL; i++) {
		struct node *n = node_of(c, schema, &rc);
		if (n) n->mark = reopen_mark(c->db, schema, n->mark, blocked);
	}
}

/* note_writing records which of the connection's databases have a write transaction. */
static void note_writing(struct connection *c) {
	const char *schema;
	int rc;
	for (int i = 0; (schema = schema_name(c->db, i)) != NULL; i++) {
		struct node *n = node_of(c, schema, &rc);
		if (n) n->writing = sqlite3_txn_state(c->db, schema) == SQLITE_TXN_WRITE;
	}
}

/* confirm_noted calls confirm for the databases that note_writing has found, and returns the first error. */
static int confirm_noted(struct connection *c) {
	const char *schema;
	int rc = SQLITE_OK;
	for (int i = 0; rc == SQLITE_OK && (schema = schema_name(c->db, i)) != NULL; i++) {
		struct node *n = node_of(c, schema, &rc);
		if (n && n->writing) rc = confirm(c, schema);
	}
	return rc;
}

/* quiet_statement has no effect. Unlike a SELECT, it calls neither the authorizer nor the progress handler, which libraries
** do not expect during a reset. Python resets statements while it raises an exception, and can crash if a callback runs then. */
static const char quiet_statement[] = "EXPLAIN QUERY PLAN VACUUM temp";

/* confirm_reset waits for the commit that a reset has just made. SQLite calls the WAL hook at the end of the next
** statement, so it runs one. An interrupt or sqlite3_close_v2 can make that statement fail, and confirm_reset then asks
** the node without the hook. */
static int confirm_reset(struct connection *c) {
	hook(c);
	c->begun = c->left;
	int rc = sqlite3_exec(c->db, quiet_statement, NULL, NULL, NULL);
	if (rc != SQLITE_OK && rc != SQLITE_WARNING) rc = confirm_noted(c);
	if (rc == SQLITE_WARNING) explain(c); /* if that fails, its error stays, because some libraries take no error for success */
	if (rc == SQLITE_OK) sqlite3_exec(c->db, "", NULL, NULL, NULL); /* clear the error of a failed statement */
	return rc;
}

/* run_to_end steps a write that is being reset through its remaining rows. SQLite then commits, calls the WAL hook, and
** stores the outcome for the application's reset. An interrupt or a progress handler rolls the write back instead, and
** the reset reports that. */
static void run_to_end(struct connection *c, sqlite3_stmt *statement) {
	hook(c);
	c->begun = c->left;
	c->busy = 1;
	while (sqlite3_step(statement) == SQLITE_ROW) continue;
	c->busy = 0;
	if (sqlite3_txn_state(c->db, NULL) != SQLITE_TXN_WRITE) c->left = 0;
}

/* commit_reset handles a write with RETURNING that the application resets or finalizes before its last row. That call
** is about to commit, but would not call the WAL hook. commit_reset therefore resets the statement itself, and waits.
** The application's call then finds nothing left to do, and returns the error of the commit or of the wait.
**
** That requires result_locate to succeed. The fallback is run_to_end, which can roll back a write that plain SQLite commits. */
static void commit_reset(struct connection *c, sqlite3_stmt *statement) {
	if (!c->result_offset && !(c->result_offset = result_locate())) {
		run_to_end(c, statement);
		return;
	}
	note_writing(c);
	c->busy = 1;
	int rc = sqlite3_reset(statement);
	if (sqlite3_txn_state(c->db, NULL) != SQLITE_TXN_WRITE) { /* otherwise, another unfinished write delays the commit */
		if (rc == SQLITE_OK) rc = confirm_reset(c);
		c->left = 0;
	}
	c->busy = 0;
	result_set(statement, c->result_offset, rc);
}

/* ends is called when a statement finishes, fails with SQLITE_BUSY, or is reset early. A write statement that is reset
** early commits now, so the time is recorded for the WAL hook. Only a statement with a current row is certainly being
** reset. For the others, such as PRAGMA incremental_vacuum, SQLite calls the hook at the end of a later statement. */
static void ends(struct connection *c, sqlite3_stmt *statement) {
	c->ended = now();
	mark(c, reopen_wanted(c->db) && unfinished(c->db, statement));
	if (!sqlite3_stmt_busy(statement) || !sqlite3_get_autocommit(c->db)) return;
	if (sqlite3_libversion_number() < HAS_TXN_STATE || sqlite3_txn_state(c->db, NULL) != SQLITE_TXN_WRITE) return;
	if (!c->left) c->left = c->ended;
	if (sqlite3_data_count(statement) && !sqlite3_stmt_readonly(statement)) commit_reset(c, statement);
}

/* want_wal tries to switch the connection's databases to WAL mode, so that their commits invoke the WAL hook.
** Usually only a new database needs this. It skips databases on a follower. It also skips unreplicated ones,
** except for the main database if the connection's durability level was set explicitly. */
static void want_wal(struct connection *c) {
	const char *schema;
	char role[LINE_MAX_BYTES];
	int rc;
	for (int i = 0; (schema = schema_name(c->db, i)) != NULL; i++) {
		struct node *n = node_of(c, schema, &rc);
		if (!n || n->wal || (n->wal = mode_is_wal(c->db, schema))) continue;
		enum answer answer = node_ask(n, "role", ROLE_TIMEOUT, 0, role);
		if (answer == ANSWER_NOBODY ? c->waits != UNSET && i == 0 : strcmp(role, "follower") != 0) mode_set_wal(c->db, schema);
	}
}

/* during_commit reports whether a statement that starts in autocommit mode is part of a COMMIT. A full-text index writes
** its pending changes that way, after SQLite has returned to that mode. Before sqlite3_txn_state, the only evidence is that
** SQLite traces a nested statement with a modified copy of its text. */
static int during_commit(struct connection *c, sqlite3_stmt *statement, const char *sql) {
	if (sqlite3_libversion_number() < HAS_TXN_STATE) return sql != sqlite3_sql(statement);
	return sqlite3_txn_state(c->db, NULL) == SQLITE_TXN_WRITE;
}

/* begins is called when a statement or trigger starts. It reinstalls the WAL hook and records the start time.
** If the statement writes, or runs in a transaction that may write later, begins prepares for the write where
** possible. It switches new databases to WAL mode, and clears the read-only flag that SQLite caches after
** reading a replica. */
static void begins(struct connection *c, sqlite3_stmt *statement, const char *sql) {
	hook(c);
	if (reopen_wanted(c->db)) mark(c, 1);
	int alone = sqlite3_get_autocommit(c->db), reads = sqlite3_stmt_readonly(statement);
	/* Record the earliest time at which the next commit to reach the WAL hook can have started. A read-only
	** statement cannot commit. But at its end, SQLite calls the hook for earlier commits that a BLOB handle or
	** a backup made without a statement. Such commits happened after the previous statement ended. */
	c->begun = c->left ? c->left : alone && reads && c->ended ? c->ended : now();
	if (alone && c->transaction && !during_commit(c, statement, sql)) c->transaction = UNSET; /* the level ends with its transaction */
	if (!reads || (!alone && !c->inside)) c->error[0] = 0; /* the error was about an earlier commit */
	c->inside = !alone;
	c->busy = 1;
	/* Do not switch to WAL mode for a PRAGMA. It may set a new file's page size, which the switch would freeze. */
	if (c->waits != NO && !(reads && alone) && strncasecmp(sql, "PRAGMA", 6) != 0 && idle(c->db, statement)) want_wal(c);
	c->busy = 0;
	if (reads) {
		if (alone || !reopen_wanted(c->db) || now() - c->reopened < REOPEN_PAUSE) return;
		c->reopened = now();
	}
	c->busy = 1;
	reopen(c->db, statement);
	c->busy = 0;
}

/* traced is the SQLite trace callback. It detects when the application's statements start and end. */
static int traced(unsigned what, void *arg, void *statement, void *sql) {
	struct connection *c = arg;
	c->probed = 1;
	if (c->busy) return 0;
	if (what == SQLITE_TRACE_STMT) begins(c, statement, sql);
	if (what == SQLITE_TRACE_PROFILE) ends(c, statement);
	return 0;
}

/* timeout_of converts an SQL argument from seconds to milliseconds. If the argument is NULL or out of range,
** timeout_of sets an SQL error and returns 0. */
static int timeout_of(sqlite3_context *ctx, sqlite3_value *v, int *timeout) {
	double seconds = sqlite3_value_double(v);
	if (sqlite3_value_type(v) != SQLITE_NULL && seconds >= 0 && seconds <= MAX_SECONDS) {
		*timeout = (int)(seconds * 1000);
		return 1;
	}
	sqlite3_result_error(ctx, "the timeout must be from 0 to 3600 seconds", -1);
	return 0;
}

static enum waits waits_of(const char *name) {
	for (int i = NO; name && i <= ARCHIVE; i++) {
		if (strcmp(name, waits_names[i]) == 0) return i;
	}
	return UNSET;
}

/* Which databases without a socket make an SQL function fail. For the others, the function returns NULL. */
enum fails { FAILS_NEVER, FAILS_IF_REPLICATED, FAILS_ALWAYS };

/* answer_of sends a request to the node and makes the response the SQL function's result. */
static enum answer answer_of(sqlite3_context *ctx, struct node *n, const char *question, int timeout, enum fails fails) {
	char reply[LINE_MAX_BYTES];
	enum answer got = n ? node_ask(n, question, timeout, 0, reply) : ANSWER_NOBODY;
	int failed = got == ANSWER_NO || got == ANSWER_NEVER;
	if (failed || (got == ANSWER_UNSERVED && fails != FAILS_NEVER)) {
		sqlite3_result_error(ctx, reply, -1);
	} else if (got == ANSWER_NOBODY && fails == FAILS_ALWAYS) {
		sqlite3_result_error(ctx, "no lsnode node has ever run for this database", -1);
	} else if (got != ANSWER_YES || !reply[0]) {
		sqlite3_result_null(ctx);
	} else {
		sqlite3_result_text(ctx, reply, -1, SQLITE_TRANSIENT);
	}
	return got;
}

/* answer sends a request about the main database to the node and sets the SQL function's result. */
static void answer(sqlite3_context *ctx, struct connection *c, const char *question, int timeout, enum fails fails) {
	int rc;
	struct node *n = node_of(c, "main", &rc);
	if (rc == SQLITE_OK) answer_of(ctx, n, question, timeout, fails);
	else sqlite3_result_error_code(ctx, rc);
}

static void role_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	(void)count, (void)args;
	answer(ctx, c, "role", c->timeout, FAILS_NEVER);
}

static void primary_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	(void)count, (void)args;
	answer(ctx, c, "primary", c->timeout, FAILS_NEVER);
}

static void bookmark_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	(void)count, (void)args;
	answer(ctx, c, "bookmark", c->timeout, FAILS_NEVER);
}

/* sync_one waits until the commits to one database are durable, and returns 1 if they are. On failure it sets
** an SQL error and returns 0. An unreplicated database is a failure only if the must argument is nonzero. */
static int sync_one(sqlite3_context *ctx, struct connection *c, struct node *n, int must) {
	char question[64];
	snprintf(question, sizeof question, "sync %s %lld", waits_names[c->waits == ARCHIVE ? ARCHIVE : MAJORITY], n && n->doubted ? n->doubted : now());
	enum answer got = answer_of(ctx, n, question, c->timeout, must ? FAILS_ALWAYS : FAILS_IF_REPLICATED);
	if (n && (got == ANSWER_YES || got == ANSWER_NOBODY)) n->doubted = 0;
	if (got == ANSWER_NEVER) c->hopeless = 1; /* the error repeats until the next commit, which clears this flag */
	return got == ANSWER_YES || (got == ANSWER_NOBODY && !must);
}

static void sync_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	int rc;
	struct node *first = node_of(c, "main", &rc);
	(void)count, (void)args;
	if (rc != SQLITE_OK) {
		sqlite3_result_error_code(ctx, rc);
		return;
	}
	for (struct node *n = c->nodes; n; n = n->next) {
		if (n != first && n->doubted && !sync_one(ctx, c, n, 0)) return;
	}
	sync_one(ctx, c, first, 1);
}

static void wait_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	const char *bookmark = (const char *)sqlite3_value_text(args[0]);
	char question[LINE_MAX_BYTES / 2];
	int timeout = c->timeout;
	size_t length = bookmark ? strlen(bookmark) : 0;
	if (count > 1 && !timeout_of(ctx, args[1], &timeout)) return;
	for (size_t i = 0; i < length; i++) {
		if (bookmark[i] <= ' ' || bookmark[i] > '~') length = 0; /* reject the bookmark: a newline in it could inject another request */
	}
	if (length == 0 || length > sizeof question - sizeof "wait ") {
		sqlite3_result_error(ctx, "lsnode_wait: expected a bookmark returned by lsnode_bookmark()", -1);
		return;
	}
	snprintf(question, sizeof question, "wait %s", bookmark);
	answer(ctx, c, question, timeout, FAILS_ALWAYS);
}

/* waits_argument parses a durability level. If it is invalid, the function sets an SQL error and returns
** UNSET. */
static enum waits waits_argument(sqlite3_context *ctx, sqlite3_value *v) {
	enum waits waits = waits_of((const char *)sqlite3_value_text(v));
	if (waits == UNSET) sqlite3_result_error(ctx, "invalid commit wait mode: expected 'majority', 'archive' or 'no'", -1);
	return waits;
}

static void commit_waits_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	enum waits waits = waits_argument(ctx, args[0]);
	if (waits == UNSET || (count > 1 && !timeout_of(ctx, args[1], &c->timeout))) return;
	c->waits = waits;
	sqlite3_result_text(ctx, waits_names[waits], -1, SQLITE_TRANSIENT);
}

static void transaction_waits_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	enum waits waits = waits_argument(ctx, args[0]);
	(void)count;
	if (waits == UNSET) return;
	if (sqlite3_get_autocommit(c->db)) {
		sqlite3_result_error(ctx, "lsnode_transaction_waits: no transaction is open; run BEGIN first", -1);
		return;
	}
	c->transaction = waits;
	c->applied = 0;
	waits = level_now(c);
	sqlite3_result_text(ctx, waits_names[waits == UNSET ? MAJORITY : waits], -1, SQLITE_TRANSIENT);
}

static void error_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	(void)count, (void)args;
	if (c->busy) { /* explain() is calling, so raise c->error as an SQL error */
		sqlite3_result_error(ctx, c->error, -1);
		sqlite3_result_error_code(ctx, SQLITE_WARNING);
	} else if (c->error[0]) {
		sqlite3_result_text(ctx, c->error, -1, SQLITE_TRANSIENT);
	}
}

static void reopen_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	(void)count, (void)args;
	c->busy = 1;
	if (reopen(c->db, NULL)) sqlite3_exec(c->db, "PRAGMA schema_version", NULL, NULL, NULL); /* read the file header, so that SQLite finds out whether the file is still read-only */
	c->busy = 0;
	sqlite3_result_int(ctx, sqlite3_db_readonly(c->db, "main") == 0);
}

static void exec_function(sqlite3_context *ctx, int count, sqlite3_value **args) {
	struct connection *c = sqlite3_user_data(ctx);
	int rc;
	struct node *n = node_of(c, "main", &rc);
	c->busy = 1; /* hide from the trace callback the queries that read the connection's settings */
	if (rc == SQLITE_OK) exec(ctx, c->db, n, c->waits != NO, c->waits == ARCHIVE, c->timeout, count, args);
	else sqlite3_result_error_code(ctx, rc);
	c->busy = 0;
}

static void forget(void *arg) {
	struct connection *c = arg;
	while (c->nodes) {
		struct node *n = c->nodes;
		c->nodes = n->next;
		node_hang_up(n);
		sqlite3_free(n);
	}
	sqlite3_free(c);
}

static const struct {
	const char *name;
	int count;
	sqlite_function *call;
} functions[] = {
	{"lsnode_error", 0, error_function}, /* must be first: its destructor frees the connection's state */
	{"lsnode_role", 0, role_function},
	{"lsnode_primary", 0, primary_function},
	{"lsnode_bookmark", 0, bookmark_function},
	{"lsnode_sync", 0, sync_function},
	{"lsnode_wait", 1, wait_function},
	{"lsnode_wait", 2, wait_function},
	{"lsnode_commit_waits", 1, commit_waits_function},
	{"lsnode_commit_waits", 2, commit_waits_function},
	{"lsnode_transaction_waits", 1, transaction_waits_function},
	{"lsnode_reopen", 0, reopen_function},
	{"lsnode_exec", -1, exec_function},
};
enum { FUNCTIONS = sizeof functions / sizeof *functions };

enum { FUNCTION_FLAGS = SQLITE_UTF8 | SQLITE_DIRECTONLY };

/* define registers the SQL function functions[i]. If that fails for the first function, SQLite frees c through
** forget(). */
static int define(struct connection *c, int i) {
	return sqlite3_create_function_v2(c->db, functions[i].name, functions[i].count, FUNCTION_FLAGS, c, functions[i].call, NULL, NULL, i ? NULL : forget);
}

/* define_rest registers all SQL functions but the first. After an error, it tries to remove those that are
** registered, including the first, which frees c.
**
** If SQL's load_extension() loads the extension, a statement is running. SQLite then refuses to replace or remove
** a function, so a function that the application has defined under the same name stays. */
static int define_rest(struct connection *c) {
	sqlite3 *db = c->db;
	for (int i = 1; i < FUNCTIONS; i++) {
		int rc = define(c, i);
		if (rc == SQLITE_OK || rc == SQLITE_BUSY) continue;
		while (--i >= 0) sqlite3_create_function_v2(db, functions[i].name, functions[i].count, FUNCTION_FLAGS, NULL, NULL, NULL, NULL, NULL);
		return rc;
	}
	return SQLITE_OK;
}

/* struct loading passes the connection to the callback define_once, and receives its result. */
struct loading {
	struct connection *c;
	int rc; /* result of define, or -1 if it was not called */
};

/* define_once is an sqlite3_exec callback that registers the first SQL function while a statement is running.
** In that state SQLite returns SQLITE_BUSY for a function that already exists, which reveals that the extension
** is already loaded. Calling one of the functions would reveal it too, but on the first load the failed call
** would appear in SQLite's error log. */
static int define_once(void *arg, int count, char **columns, char **names) {
	struct loading *l = arg;
	(void)count, (void)columns, (void)names;
	l->rc = define(l->c, 0);
	return 0;
}

/* configure reads the default durability level and timeout from the environment. It returns an error message,
** or NULL on success. */
static const char *configure(struct connection *c) {
	const char *waits = getenv("LSNODE_COMMIT_WAITS"), *timeout = getenv("LSNODE_COMMIT_TIMEOUT");
	if (waits && waits[0] && (c->waits = waits_of(waits)) == UNSET) return "lsnode: LSNODE_COMMIT_WAITS: expected majority, archive or no";
	c->timeout = DEFAULT_TIMEOUT;
	if (timeout && timeout[0]) {
		char *end;
		double seconds = strtod(timeout, &end);
		if (*end || !(seconds >= 0 && seconds <= MAX_SECONDS)) return "lsnode: LSNODE_COMMIT_TIMEOUT: expected seconds from 0 to 3600";
		c->timeout = (int)(seconds * 1000);
	}
	return NULL;
}

__attribute__((visibility("default"))) int sqlite3_lsnode_init(sqlite3 *db, char **error, void **api) {
	void **known = __atomic_load_n(&lsnode_api, __ATOMIC_ACQUIRE); /* other threads may be loading concurrently */
	if (!known && __atomic_compare_exchange_n(&lsnode_api, &known, api, 0, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE)) known = api;
	if (known != api) {
		*error = ((char *(*)(const char *, ...))api[AT_mprintf])("lsnode: this process has another copy of SQLite that has loaded this file: give each a copy of the file");
		return SQLITE_ERROR;
	}
	const char *wrong = unsupported(db);
	struct connection *c = wrong ? NULL : sqlite3_malloc(sizeof *c);
	if (!wrong && !c) return SQLITE_NOMEM;
	if (c) {
		memset(c, 0, sizeof *c);
		c->db = db;
		if ((wrong = configure(c)) != NULL) sqlite3_free(c);
	}
	if (wrong) {
		*error = sqlite3_mprintf("%s", wrong);
		return SQLITE_ERROR;
	}
	struct loading l = {c, -1};
	sqlite3_exec(db, "SELECT 1", define_once, &l, NULL);
	if (l.rc == SQLITE_BUSY) return SQLITE_OK; /* the extension is already loaded into this connection */
	if (l.rc == -1) l.rc = define(c, 0); /* the SELECT did not run, as when an authorizer denies it */
	if (l.rc == SQLITE_OK) l.rc = define_rest(c);
	if (l.rc != SQLITE_OK) return l.rc;
	hook(c);
	sqlite3_trace_v2(db, SQLITE_TRACE_STMT | SQLITE_TRACE_PROFILE, traced, c);
	return SQLITE_OK;
}

/* SQLite tries this entry point first, so the library file can have any name. */
__attribute__((visibility("default"), alias("sqlite3_lsnode_init"))) int sqlite3_extension_init(sqlite3 *db, char **error, void **api);
