#ifndef LSNODE_MODE_H
#define LSNODE_MODE_H
#include "sqlite.h"

/* mode_is_wal reports whether the file header of the named database indicates WAL mode. */
int mode_is_wal(sqlite3 *db, const char *schema);

/* mode_is_ordinary reports whether the database uses the unix VFS without encryption, so that a second connection
** sees the same content. */
int mode_is_ordinary(sqlite3 *db, const char *schema);

/*
** mode_set_wal tries to switch a database to WAL mode, unless it may be encrypted or uses a custom VFS. The
** connection must be idle, apart from the statement that is just starting. Errors are ignored; the next call
** to mode_is_wal shows the result.
*/
void mode_set_wal(sqlite3 *db, const char *schema);
#endif
