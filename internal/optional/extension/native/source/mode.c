/*
** SQLite calls the WAL hook only in WAL mode. The node switches each database to that mode when it starts
** replicating it, but an application's first commits to a new database come earlier. The extension
** therefore switches the mode before the first write statement.
**
** The application's connection cannot change the mode while a statement is running, and SQLite offers no
** earlier callback that identifies a write. The extension therefore opens a second connection to change the
** mode. The application's connection holds no lock yet, and sees the new mode when its statement takes one.
**
** Nothing here may start a transaction on the application's connection. That connection would hold the read
** lock until its statement ends. In WAL mode it would also hold a snapshot that may be too old to write to.
**
** Switching also freezes a new file's page size, so the second connection copies the application's
** setting. Files that may be encrypted or use a custom VFS are left alone.
*/
#include "mode.h"
#include <stdio.h>
#include <string.h>

/* keep is an sqlite3_exec callback that copies a row's first column, unless it is NULL, to a 16-byte buffer. */
static int keep(void *to, int count, char **columns, char **names) {
	(void)names;
	if (count > 0 && columns[0]) snprintf(to, 16, "%s", columns[0]);
	return 0;
}

/* ask queries a pragma and returns its value as text, or "" on failure. The text is stored in the last
** argument, a 16-byte buffer. The pragma must not leave a lock on the database file. */
static const char *ask(sqlite3 *db, const char *schema, const char *pragma, char *said) {
	said[0] = 0;
	char *sql = sqlite3_mprintf("PRAGMA \"%w\".%s", schema, pragma);
	if (sql) sqlite3_exec(db, sql, keep, said, NULL);
	sqlite3_free(sql);
	return said;
}

/* struct file mirrors SQLite's sqlite3_file and the first entries of its method table. */
struct file {
	const struct {
		int version;
		int (*close)(struct file *);
		int (*read)(struct file *, void *, int amount, long long offset);
	} *methods;
};

int mode_is_wal(sqlite3 *db, const char *schema) {
	enum { READ_VERSION = 19, WAL = 2 }; /* offset of the read version in the database header, and its value in WAL mode */
	struct file *f = NULL;
	unsigned char version = 0;
	sqlite3_file_control(db, schema, SQLITE_FCNTL_FILE_POINTER, &f);
	return f && f->methods && f->methods->read(f, &version, 1, READ_VERSION) == SQLITE_OK && version == WAL;
}

int mode_is_ordinary(sqlite3 *db, const char *schema) {
	char *vfs = NULL;
	sqlite3_file_control(db, schema, SQLITE_FCNTL_VFSNAME, &vfs);
	int may_encrypt = !SQLITE_HAS(compileoption_used) || sqlite3_compileoption_used("HAS_CODEC");
	int is = vfs && strcmp(vfs, "unix") == 0 && !may_encrypt;
	sqlite3_free(vfs);
	return is;
}

void mode_set_wal(sqlite3 *db, const char *schema) {
	char size[16], vacuum[16], sql[160];
	sqlite3 *other = NULL;
	if (!mode_is_ordinary(db, schema)) return;
	if (!ask(db, schema, "page_size", size)[0] || !ask(db, schema, "auto_vacuum", vacuum)[0]) return; /* an authorizer may deny pragmas */
	snprintf(sql, sizeof sql, "PRAGMA busy_timeout = 1000; PRAGMA page_size = %s; PRAGMA auto_vacuum = %s; PRAGMA journal_mode = WAL", size, vacuum);
	if (sqlite3_open_v2(sqlite3_db_filename(db, schema), &other, SQLITE_OPEN_READWRITE | SQLITE_OPEN_PRIVATECACHE, "unix") == SQLITE_OK) {
		sqlite3_exec(other, sql, NULL, NULL, NULL);
	}
	sqlite3_close(other);
}
