#include <stdlib.h>

#include "_cgo_export.h"
#include "hooks.h"

// The declarations that this file needs from SQLite, which go-sqlite3 links into the program.

#define SQLITE_UTF8 1
#define SQLITE_INTERRUPT 9
#define SQLITE_IOERR_SHORT_READ 522
#define SQLITE_FCNTL_FILE_POINTER 7

typedef struct sqlite3_file sqlite3_file;

// The layout of sqlite3_io_methods in its version 3.
typedef struct {
	int version;
	void (*close)(void);
	int (*read)(sqlite3_file *, void *, int, long long);
	void (*others[16])(void);
} io_methods;

struct sqlite3_file {
	const io_methods *methods;
};

int sqlite3_collation_needed(sqlite3 *, void *, void (*)(void *, sqlite3 *, int, const char *));
int sqlite3_create_collation(sqlite3 *, const char *, int, void *, int (*)(void *, int, const void *, int, const void *));
int sqlite3_drop_modules(sqlite3 *, const char **);
int sqlite3_file_control(sqlite3 *, const char *, int, void *);

// compare_any sorts every key after every other, so that a scan finds ascending keys in order.
static int compare_any(void *unused, int a_length, const void *a, int b_length, const void *b) { return 1; }

static void create_stand_in(void *unused, sqlite3 *db, int encoding, const char *name) {
	// If this fails, the statement reports the missing collation.
	sqlite3_create_collation(db, name, SQLITE_UTF8, NULL, compare_any);
}

int quickcheck_stand_in(sqlite3 *db) { return sqlite3_collation_needed(db, NULL, create_stand_in); }

int quickcheck_drop_modules(sqlite3 *db) { return sqlite3_drop_modules(db, NULL); }

// read_hook replaces the methods of one open file with a copy that has another read method.
struct read_hook {
	io_methods methods; // first, so that the file's pointer to it leads to the hook
	const io_methods *original;
	sqlite3_file *file;
	uintptr_t reader;
	int failure;
};

static int hooked_read(sqlite3_file *file, void *buffer, int length, long long offset) {
	read_hook *hook = (read_hook *)file->methods;
	int code = SQLITE_INTERRUPT;
	if (quickcheckBeforeRead(hook->reader, offset, length)) {
		code = hook->original->read(file, buffer, length, offset);
	}
	// SQLite treats the part beyond the end of the file as zeros.
	if (code != 0 && code != SQLITE_IOERR_SHORT_READ && hook->failure == 0) {
		hook->failure = code;
	}
	return code;
}

read_hook *quickcheck_hook_reads(sqlite3 *db, uintptr_t reader) {
	sqlite3_file *file = NULL;
	if (sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file) != 0 || !file || !file->methods ||
	    file->methods->version != 3) {
		return NULL;
	}
	read_hook *hook = malloc(sizeof *hook);
	if (!hook) {
		return NULL;
	}
	*hook = (read_hook){.methods = *file->methods, .original = file->methods, .file = file, .reader = reader};
	hook->methods.read = hooked_read;
	file->methods = &hook->methods;
	return hook;
}

int quickcheck_unhook_reads(read_hook *hook) {
	int failure = hook->failure;
	hook->file->methods = hook->original;
	free(hook);
	return failure;
}
