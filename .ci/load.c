/* Loads the SQLite extension that the argument names, and fails if SQLite rejects it. */
#include <stdio.h>

#include "sqlite3-binding.h"

int main(int argc, char **argv) {
	sqlite3 *db;
	char *error = NULL;
	if (argc != 2 || sqlite3_open(":memory:", &db) != SQLITE_OK) return 2;
	sqlite3_enable_load_extension(db, 1);
	if (sqlite3_load_extension(db, argv[1], NULL, &error) != SQLITE_OK) {
		fprintf(stderr, "load %s: %s\n", argv[1], error);
		return 1;
	}
	return sqlite3_close(db);
}
