// Package oracle exposes SQLite's own view of SQL text to the tests of package sqltext, which cannot use cgo
// directly.
package oracle

// #include <stdlib.h>
// int sqlite3_complete(const char *);
// int sqlite3_open(const char *, void **);
// int sqlite3_close(void *);
// int sqlite3_exec(void *, const char *, void *, void *, char **);
// int sqlite3_prepare_v2(void *, const char *, int, void **, const char **);
// int sqlite3_stmt_readonly(void *);
// int sqlite3_stmt_isexplain(void *);
// int sqlite3_finalize(void *);
import "C"

import (
	"fmt"
	"unsafe"

	_ "github.com/mattn/go-sqlite3" // links in SQLite
)

// Complete reports whether sql ends with a complete statement.
func Complete(sql string) bool {
	text := C.CString(sql)
	defer C.free(unsafe.Pointer(text))
	return C.sqlite3_complete(text) != 0
}

// DB is an in-memory database.
type DB struct{ handle unsafe.Pointer }

// Open creates a database and runs the statements in schema.
func Open(schema string) (*DB, error) {
	name, text := C.CString(":memory:"), C.CString(schema)
	defer C.free(unsafe.Pointer(name))
	defer C.free(unsafe.Pointer(text))
	db := new(DB)
	rc := C.sqlite3_open(name, &db.handle)
	if rc == 0 {
		rc = C.sqlite3_exec(db.handle, text, nil, nil, nil)
	}
	if rc != 0 {
		db.Close()
		return nil, fmt.Errorf("create the schema: SQLite error %d", rc)
	}
	return db, nil
}

// Close frees the database.
func (db *DB) Close() { C.sqlite3_close(db.handle) }

// Statement describes a compiled statement.
type Statement struct {
	ReadOnly, Explain bool
	Rest              string // the text after the statement
}

// Prepare compiles the first statement in sql without running it. It returns false if there is no valid
// statement.
func (db *DB) Prepare(sql string) (Statement, bool) {
	text := C.CString(sql)
	defer C.free(unsafe.Pointer(text))
	var (
		handle unsafe.Pointer
		rest   *C.char
	)
	if C.sqlite3_prepare_v2(db.handle, text, -1, &handle, &rest) != 0 || handle == nil {
		return Statement{}, false
	}
	defer C.sqlite3_finalize(handle)
	return Statement{C.sqlite3_stmt_readonly(handle) != 0, C.sqlite3_stmt_isexplain(handle) != 0, C.GoString(rest)}, true
}
