/*
** The subset of SQLite's API that the extension uses. The host program passes its SQLite to an extension as
** a table of function pointers. The table only grows at the end, so each function has a fixed index, and
** the extension builds without SQLite's headers.
*/
#ifndef LSNODE_SQLITE_H
#define LSNODE_SQLITE_H

typedef struct sqlite3 sqlite3;
typedef struct sqlite3_stmt sqlite3_stmt;
typedef struct sqlite3_value sqlite3_value;
typedef struct sqlite3_context sqlite3_context;
typedef struct sqlite3_backup sqlite3_backup;
typedef void sqlite_function(sqlite3_context *, int, sqlite3_value **);
typedef int sqlite_wal_hook(void *, sqlite3 *, const char *, int);
typedef int sqlite_row(void *, int, char **, char **);
typedef int sqlite_trace(unsigned, void *, void *, void *);

#define SQLITE_OK 0
#define SQLITE_ERROR 1
#define SQLITE_BUSY 5
#define SQLITE_NOMEM 7
#define SQLITE_SCHEMA 17
#define SQLITE_WARNING 28
#define SQLITE_ROW 100
#define SQLITE_DONE 101
#define SQLITE_INTEGER 1
#define SQLITE_FLOAT 2
#define SQLITE_TEXT 3
#define SQLITE_BLOB 4
#define SQLITE_NULL 5
#define SQLITE_UTF8 1
#define SQLITE_DIRECTONLY 0x80000
#define SQLITE_TRANSIENT ((void (*)(void *))-1)
#define SQLITE_OPEN_READWRITE 2
#define SQLITE_OPEN_MEMORY 0x80
#define SQLITE_OPEN_PRIVATECACHE 0x40000
#define SQLITE_FCNTL_FILE_POINTER 7
#define SQLITE_FCNTL_VFSNAME 12
#define SQLITE_FCNTL_JOURNAL_POINTER 28
#define SQLITE_TRACE_STMT 1
#define SQLITE_TRACE_PROFILE 2
#define SQLITE_TXN_NONE 0
#define SQLITE_TXN_WRITE 2
#define SQLITE_DBCONFIG_ENABLE_FKEY 1002
#define SQLITE_DBCONFIG_RESET_DATABASE 1009
#define SQLITE_DBCONFIG_WRITABLE_SCHEMA 1011
#define SQLITE_DBSTATUS_CACHE_USED 1
#define SQLITE_DBSTATUS_SCHEMA_USED 2
#define SQLITE_DBSTATUS_CACHE_USED_SHARED 11
#define SQLITE_TESTCTRL_IMPOSTER 25

/* Indexes into SQLite's table of API functions, struct sqlite3_api_routines in sqlite3ext.h. */
enum {
	AT_bind_value = 12,
	AT_busy_timeout = 14,
	AT_changes = 15,
	AT_close = 16,
	AT_column_count = 22,
	AT_column_value = 39,
	AT_data_count = 48,
	AT_errmsg = 53,
	AT_exec = 55,
	AT_finalize = 57,
	AT_free = 58,
	AT_get_autocommit = 60,
	AT_libversion_number = 67,
	AT_malloc = 68,
	AT_mprintf = 69,
	AT_prepare = 72,
	AT_reset = 77,
	AT_result_blob = 78,
	AT_result_double = 79,
	AT_result_error = 80,
	AT_result_int = 82,
	AT_result_int64 = 83,
	AT_result_null = 84,
	AT_result_text = 85,
	AT_result_value = 89,
	AT_step = 94,
	AT_user_data = 101,
	AT_value_blob = 102,
	AT_value_bytes = 103,
	AT_value_double = 105,
	AT_value_int64 = 107,
	AT_value_text = 109,
	AT_value_type = 113,
	AT_prepare_v2 = 116,
	AT_file_control = 127,
	AT_open_v2 = 135,
	AT_result_error_code = 146,
	AT_test_control = 147,
	AT_next_stmt = 152,
	AT_sql = 153,
	AT_backup_finish = 155,
	AT_backup_init = 156,
	AT_backup_step = 159,
	AT_compileoption_used = 161,
	AT_create_function_v2 = 162,
	AT_db_config = 163,
	AT_db_status = 165,
	AT_log = 167,
	AT_wal_checkpoint = 174,
	AT_wal_hook = 175,
	AT_db_filename = 180,
	AT_db_readonly = 181,
	AT_stmt_busy = 184,
	AT_stmt_readonly = 185,
	AT_uri_parameter = 189,
	AT_trace_v2 = 214,
	AT_txn_state = 252,
	AT_db_name = 264,
};

/* The first SQLite versions with sqlite3_txn_state, PRAGMA writable_schema=RESET and sqlite3_db_name. */
enum { HAS_TXN_STATE = 3034000, HAS_SCHEMA_RESET = 3037000, HAS_DB_NAME = 3039000 };

extern void **lsnode_api __attribute__((visibility("hidden"))); /* the table of API functions that the host's SQLite provides */

/* SQLITE_HAS reports whether the host's SQLite has a function. Build options such as SQLITE_OMIT_TRACE leave its entry NULL. */
#define SQLITE_HAS(name) (lsnode_api[AT_##name] != 0)

#define SQLITE_CALL(name, type) ((type)lsnode_api[AT_##name])
#define sqlite3_backup_finish SQLITE_CALL(backup_finish, int (*)(sqlite3_backup *))
#define sqlite3_backup_init SQLITE_CALL(backup_init, sqlite3_backup *(*)(sqlite3 *, const char *, sqlite3 *, const char *))
#define sqlite3_backup_step SQLITE_CALL(backup_step, int (*)(sqlite3_backup *, int))
#define sqlite3_bind_value SQLITE_CALL(bind_value, int (*)(sqlite3_stmt *, int, const sqlite3_value *))
#define sqlite3_busy_timeout SQLITE_CALL(busy_timeout, int (*)(sqlite3 *, int))
#define sqlite3_changes SQLITE_CALL(changes, int (*)(sqlite3 *))
#define sqlite3_close SQLITE_CALL(close, int (*)(sqlite3 *))
#define sqlite3_column_count SQLITE_CALL(column_count, int (*)(sqlite3_stmt *))
#define sqlite3_column_value SQLITE_CALL(column_value, sqlite3_value *(*)(sqlite3_stmt *, int))
#define sqlite3_compileoption_used SQLITE_CALL(compileoption_used, int (*)(const char *))
#define sqlite3_create_function_v2 SQLITE_CALL(create_function_v2, int (*)(sqlite3 *, const char *, int, int, void *, sqlite_function *, sqlite_function *, void (*)(sqlite3_context *), void (*)(void *)))
#define sqlite3_data_count SQLITE_CALL(data_count, int (*)(sqlite3_stmt *))
#define sqlite3_db_config SQLITE_CALL(db_config, int (*)(sqlite3 *, int, ...))
#define sqlite3_db_filename SQLITE_CALL(db_filename, const char *(*)(sqlite3 *, const char *))
#define sqlite3_db_name SQLITE_CALL(db_name, const char *(*)(sqlite3 *, int))
#define sqlite3_db_readonly SQLITE_CALL(db_readonly, int (*)(sqlite3 *, const char *))
#define sqlite3_db_status SQLITE_CALL(db_status, int (*)(sqlite3 *, int, int *, int *, int))
#define sqlite3_errmsg SQLITE_CALL(errmsg, const char *(*)(sqlite3 *))
#define sqlite3_exec SQLITE_CALL(exec, int (*)(sqlite3 *, const char *, sqlite_row *, void *, char **))
#define sqlite3_file_control SQLITE_CALL(file_control, int (*)(sqlite3 *, const char *, int, void *))
#define sqlite3_finalize SQLITE_CALL(finalize, int (*)(sqlite3_stmt *))
#define sqlite3_free SQLITE_CALL(free, void (*)(void *))
#define sqlite3_get_autocommit SQLITE_CALL(get_autocommit, int (*)(sqlite3 *))
#define sqlite3_libversion_number SQLITE_CALL(libversion_number, int (*)(void))
#define sqlite3_log SQLITE_CALL(log, void (*)(int, const char *, ...))
#define sqlite3_malloc SQLITE_CALL(malloc, void *(*)(int))
#define sqlite3_mprintf SQLITE_CALL(mprintf, char *(*)(const char *, ...))
#define sqlite3_next_stmt SQLITE_CALL(next_stmt, sqlite3_stmt *(*)(sqlite3 *, sqlite3_stmt *))
#define sqlite3_open_v2 SQLITE_CALL(open_v2, int (*)(const char *, sqlite3 **, int, const char *))
#define sqlite3_prepare SQLITE_CALL(prepare, int (*)(sqlite3 *, const char *, int, sqlite3_stmt **, const char **))
#define sqlite3_prepare_v2 SQLITE_CALL(prepare_v2, int (*)(sqlite3 *, const char *, int, sqlite3_stmt **, const char **))
#define sqlite3_reset SQLITE_CALL(reset, int (*)(sqlite3_stmt *))
#define sqlite3_result_blob SQLITE_CALL(result_blob, void (*)(sqlite3_context *, const void *, int, void (*)(void *)))
#define sqlite3_result_double SQLITE_CALL(result_double, void (*)(sqlite3_context *, double))
#define sqlite3_result_error SQLITE_CALL(result_error, void (*)(sqlite3_context *, const char *, int))
#define sqlite3_result_error_code SQLITE_CALL(result_error_code, void (*)(sqlite3_context *, int))
#define sqlite3_result_int SQLITE_CALL(result_int, void (*)(sqlite3_context *, int))
#define sqlite3_result_int64 SQLITE_CALL(result_int64, void (*)(sqlite3_context *, long long))
#define sqlite3_result_null SQLITE_CALL(result_null, void (*)(sqlite3_context *))
#define sqlite3_result_text SQLITE_CALL(result_text, void (*)(sqlite3_context *, const char *, int, void (*)(void *)))
#define sqlite3_result_value SQLITE_CALL(result_value, void (*)(sqlite3_context *, sqlite3_value *))
#define sqlite3_sql SQLITE_CALL(sql, const char *(*)(sqlite3_stmt *))
#define sqlite3_step SQLITE_CALL(step, int (*)(sqlite3_stmt *))
#define sqlite3_stmt_busy SQLITE_CALL(stmt_busy, int (*)(sqlite3_stmt *))
#define sqlite3_stmt_readonly SQLITE_CALL(stmt_readonly, int (*)(sqlite3_stmt *))
#define sqlite3_test_control SQLITE_CALL(test_control, int (*)(int, ...))
#define sqlite3_trace_v2 SQLITE_CALL(trace_v2, int (*)(sqlite3 *, unsigned, sqlite_trace *, void *))
#define sqlite3_txn_state SQLITE_CALL(txn_state, int (*)(sqlite3 *, const char *))
#define sqlite3_uri_parameter SQLITE_CALL(uri_parameter, const char *(*)(const char *, const char *))
#define sqlite3_user_data SQLITE_CALL(user_data, void *(*)(sqlite3_context *))
#define sqlite3_value_blob SQLITE_CALL(value_blob, const void *(*)(sqlite3_value *))
#define sqlite3_value_bytes SQLITE_CALL(value_bytes, int (*)(sqlite3_value *))
#define sqlite3_value_double SQLITE_CALL(value_double, double (*)(sqlite3_value *))
#define sqlite3_value_int64 SQLITE_CALL(value_int64, long long (*)(sqlite3_value *))
#define sqlite3_value_text SQLITE_CALL(value_text, const unsigned char *(*)(sqlite3_value *))
#define sqlite3_value_type SQLITE_CALL(value_type, int (*)(sqlite3_value *))
#define sqlite3_wal_checkpoint SQLITE_CALL(wal_checkpoint, int (*)(sqlite3 *, const char *))
#define sqlite3_wal_hook SQLITE_CALL(wal_hook, void *(*)(sqlite3 *, sqlite_wal_hook *, void *))
#endif
