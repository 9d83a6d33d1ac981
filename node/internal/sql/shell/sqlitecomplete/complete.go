// Package sqlitecomplete exposes sqlite3_complete to the tests of package shell, which cannot use cgo
// directly.
package sqlitecomplete

// #include <stdlib.h>
// int sqlite3_complete(const char *);
import "C"

import (
	"unsafe"

	_ "github.com/mattn/go-sqlite3" // links in SQLite
)

// Complete reports whether sql ends with a complete statement.
func Complete(sql string) bool {
	text := C.CString(sql)
	defer C.free(unsafe.Pointer(text))
	return C.sqlite3_complete(text) != 0
}
