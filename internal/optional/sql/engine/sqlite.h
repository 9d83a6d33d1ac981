/*
** Declarations of the SQLite functions that this package calls. The definitions come from mattn/go-sqlite3,
** in the same binary. cgo's trial link of this package does not include go-sqlite3, so the functions are
** declared weak. The final link resolves them.
*/
#include <stdint.h>

typedef struct sqlite3 sqlite3;
typedef struct sqlite3_stmt sqlite3_stmt;
typedef struct sqlite3_context sqlite3_context;
typedef struct sqlite3_value sqlite3_value;
typedef int authorizer(void *, int, const char *, const char *, const char *, const char *);
typedef int wal_hook(void *, sqlite3 *, const char *, int);
typedef void sql_function(sqlite3_context *, int, sqlite3_value **);

/* SQLITE_TRANSIENT: SQLite makes its own copy of the value. */
#define TRANSIENT ((void (*)(void *))-1)

#pragma weak sqlite3_bind_blob
#pragma weak sqlite3_bind_double
#pragma weak sqlite3_bind_int64
#pragma weak sqlite3_bind_parameter_count
#pragma weak sqlite3_bind_parameter_index
#pragma weak sqlite3_bind_parameter_name
#pragma weak sqlite3_bind_text
#pragma weak sqlite3_bind_zeroblob
#pragma weak sqlite3_busy_handler
#pragma weak sqlite3_busy_timeout
#pragma weak sqlite3_changes64
#pragma weak sqlite3_clear_bindings
#pragma weak sqlite3_close_v2
#pragma weak sqlite3_column_blob
#pragma weak sqlite3_column_bytes
#pragma weak sqlite3_column_count
#pragma weak sqlite3_column_decltype
#pragma weak sqlite3_column_double
#pragma weak sqlite3_column_int64
#pragma weak sqlite3_column_name
#pragma weak sqlite3_column_text
#pragma weak sqlite3_column_type
#pragma weak sqlite3_commit_hook
#pragma weak sqlite3_compileoption_used
#pragma weak sqlite3_create_function
#pragma weak sqlite3_create_module
#pragma weak sqlite3_db_config
#pragma weak sqlite3_db_readonly
#pragma weak sqlite3_db_release_memory
#pragma weak sqlite3_declare_vtab
#pragma weak sqlite3_errmsg
#pragma weak sqlite3_exec
#pragma weak sqlite3_extended_errcode
#pragma weak sqlite3_file_control
#pragma weak sqlite3_finalize
#pragma weak sqlite3_free
#pragma weak sqlite3_get_autocommit
#pragma weak sqlite3_hard_heap_limit64
#pragma weak sqlite3_interrupt
#pragma weak sqlite3_last_insert_rowid
#pragma weak sqlite3_limit
#pragma weak sqlite3_memory_used
#pragma weak sqlite3_mprintf
#pragma weak sqlite3_open_v2
#pragma weak sqlite3_prepare_v3
#pragma weak sqlite3_progress_handler
#pragma weak sqlite3_reset
#pragma weak sqlite3_result_error
#pragma weak sqlite3_result_int64
#pragma weak sqlite3_result_text
#pragma weak sqlite3_set_authorizer
#pragma weak sqlite3_set_last_insert_rowid
#pragma weak sqlite3_soft_heap_limit64
#pragma weak sqlite3_step
#pragma weak sqlite3_stmt_isexplain
#pragma weak sqlite3_stmt_readonly
#pragma weak sqlite3_stmt_status
#pragma weak sqlite3_total_changes64
#pragma weak sqlite3_txn_state
#pragma weak sqlite3_user_data
#pragma weak sqlite3_value_text
#pragma weak sqlite3_vfs_find
#pragma weak sqlite3_vfs_register
#pragma weak sqlite3_wal_hook

int sqlite3_bind_blob(sqlite3_stmt *, int, const void *, int, void (*)(void *));
int sqlite3_bind_double(sqlite3_stmt *, int, double);
int sqlite3_bind_int64(sqlite3_stmt *, int, int64_t);
int sqlite3_bind_parameter_count(sqlite3_stmt *);
int sqlite3_bind_parameter_index(sqlite3_stmt *, const char *);
const char *sqlite3_bind_parameter_name(sqlite3_stmt *, int);
int sqlite3_bind_text(sqlite3_stmt *, int, const char *, int, void (*)(void *));
int sqlite3_bind_zeroblob(sqlite3_stmt *, int, int);
int sqlite3_busy_handler(sqlite3 *, int (*)(void *, int), void *);
int sqlite3_busy_timeout(sqlite3 *, int);
int64_t sqlite3_changes64(sqlite3 *);
int sqlite3_clear_bindings(sqlite3_stmt *);
int sqlite3_close_v2(sqlite3 *);
const void *sqlite3_column_blob(sqlite3_stmt *, int);
int sqlite3_column_bytes(sqlite3_stmt *, int);
int sqlite3_column_count(sqlite3_stmt *);
const char *sqlite3_column_decltype(sqlite3_stmt *, int);
double sqlite3_column_double(sqlite3_stmt *, int);
int64_t sqlite3_column_int64(sqlite3_stmt *, int);
const char *sqlite3_column_name(sqlite3_stmt *, int);
const unsigned char *sqlite3_column_text(sqlite3_stmt *, int);
int sqlite3_column_type(sqlite3_stmt *, int);
void *sqlite3_commit_hook(sqlite3 *, int (*)(void *), void *);
int sqlite3_compileoption_used(const char *);
int sqlite3_create_function(sqlite3 *, const char *, int, int, void *, sql_function *, void *, void *);
int sqlite3_create_module(sqlite3 *, const char *, const void *, void *);
int sqlite3_db_config(sqlite3 *, int, ...);
int sqlite3_db_readonly(sqlite3 *, const char *);
int sqlite3_db_release_memory(sqlite3 *);
int sqlite3_declare_vtab(sqlite3 *, const char *);
const char *sqlite3_errmsg(sqlite3 *);
int sqlite3_exec(sqlite3 *, const char *, void *, void *, char **);
int sqlite3_extended_errcode(sqlite3 *);
int sqlite3_file_control(sqlite3 *, const char *, int, void *);
int sqlite3_finalize(sqlite3_stmt *);
void sqlite3_free(void *);
int sqlite3_get_autocommit(sqlite3 *);
int64_t sqlite3_hard_heap_limit64(int64_t);
void sqlite3_interrupt(sqlite3 *);
int64_t sqlite3_last_insert_rowid(sqlite3 *);
int sqlite3_limit(sqlite3 *, int, int);
int64_t sqlite3_memory_used(void);
char *sqlite3_mprintf(const char *, ...);
int sqlite3_open_v2(const char *, sqlite3 **, int, const char *);
int sqlite3_prepare_v3(sqlite3 *, const char *, int, unsigned, sqlite3_stmt **, const char **);
void sqlite3_progress_handler(sqlite3 *, int, int (*)(void *), void *);
int sqlite3_reset(sqlite3_stmt *);
void sqlite3_result_error(sqlite3_context *, const char *, int);
void sqlite3_result_int64(sqlite3_context *, int64_t);
void sqlite3_result_text(sqlite3_context *, const char *, int, void (*)(void *));
int sqlite3_set_authorizer(sqlite3 *, authorizer *, void *);
void sqlite3_set_last_insert_rowid(sqlite3 *, int64_t);
int64_t sqlite3_soft_heap_limit64(int64_t);
int sqlite3_step(sqlite3_stmt *);
int sqlite3_stmt_isexplain(sqlite3_stmt *);
int sqlite3_stmt_readonly(sqlite3_stmt *);
int sqlite3_stmt_status(sqlite3_stmt *, int, int);
int64_t sqlite3_total_changes64(sqlite3 *);
int sqlite3_txn_state(sqlite3 *, const char *);
void *sqlite3_user_data(sqlite3_context *);
const unsigned char *sqlite3_value_text(sqlite3_value *);
void *sqlite3_vfs_find(const char *);
int sqlite3_vfs_register(void *, int);
void *sqlite3_wal_hook(sqlite3 *, wal_hook *, void *);
