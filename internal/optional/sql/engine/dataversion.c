/* The table pragma_data_version, which replaces SQLite's. SQLite's values are comparable only on one connection, and a
** client changes connections and nodes. The table has one row, with the value that the node supplies. */
#include "connection.h"
#include <stdlib.h>

enum { OK = 0, NOMEM = 7 };

/* These structures extend sqlite3_vtab and sqlite3_vtab_cursor. */
struct table { const void *module; int references; char *error; struct connection *c; };
struct cursor { struct table *table; int row; };

static int connect_table(sqlite3 *db, void *c, int argc, const char *const *argv, struct table **t, char **error) {
	int rc = sqlite3_declare_vtab(db, "CREATE TABLE x(data_version)");
	if (rc != OK) return rc;
	if (!(*t = calloc(1, sizeof **t))) return NOMEM;
	(*t)->c = c;
	return OK;
}

static int best_index(struct table *t, void *info) { return OK; }
static int release(void *object) { free(object); return OK; }
static int open_cursor(struct table *t, struct cursor **k) { return (*k = calloc(1, sizeof **k)) ? OK : NOMEM; }
static int filter(struct cursor *k, int plan, const char *name, int argc, sqlite3_value **argv) { k->row = 0; return OK; }
static int next(struct cursor *k) { k->row++; return OK; }
static int at_end(struct cursor *k) { return k->row > 0; }
static int rowid(struct cursor *k, int64_t *id) { *id = 1; return OK; }

static int column(struct cursor *k, sqlite3_context *context, int i) {
	sqlite3_result_int64(context, k->table->c->data_version);
	return OK;
}

int register_data_version(struct connection *c) {
	static const struct { int version; void *methods[24]; } module = { /* an sqlite3_module */
		1, {0, connect_table, best_index, release, 0, open_cursor, release, filter, next, at_end, column, rowid},
	};
	return sqlite3_create_module(c->db, "pragma_data_version", &module, c);
}
