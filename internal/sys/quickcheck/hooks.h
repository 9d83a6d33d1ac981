#include <stdint.h>

typedef struct sqlite3 sqlite3;
typedef struct read_hook read_hook;

// quickcheck_stand_in makes the connection substitute a collation for each one that it lacks.
int quickcheck_stand_in(sqlite3 *db);

// quickcheck_drop_modules makes the connection skip all virtual tables.
int quickcheck_drop_modules(sqlite3 *db);

// quickcheck_hook_reads passes the reads of the main database file to the Go reader with the given handle. It returns
// NULL if it fails.
read_hook *quickcheck_hook_reads(sqlite3 *db, uintptr_t reader);

// quickcheck_unhook_reads removes and frees a hook. It returns the code of the first read that has failed, or 0.
int quickcheck_unhook_reads(read_hook *hook);
