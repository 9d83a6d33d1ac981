package quickcheck

// #include "hooks.h"
import "C"

import (
	"errors"
	"fmt"
	"reflect"
	"runtime/cgo"

	"github.com/mattn/go-sqlite3"
)

// nativeHandle returns SQLite's own handle of a connection, for which go-sqlite3 has no method.
func nativeHandle(conn *sqlite3.SQLiteConn) (*C.sqlite3, error) {
	field := reflect.ValueOf(conn).Elem().FieldByName("db")
	if field.Kind() != reflect.Pointer || field.IsNil() {
		return nil, errors.New("the connection is closed, or this version of go-sqlite3 is not supported")
	}
	return (*C.sqlite3)(field.UnsafePointer()), nil
}

// UseStandInCollations lets a connection scan tables that need the application's collations. The stand-ins do not sort
// as those do, so the connection becomes read-only, and its searches by such a key are meaningless.
func UseStandInCollations(conn *sqlite3.SQLiteConn) error {
	db, err := nativeHandle(conn)
	if err != nil {
		return err
	}
	if _, err := conn.Exec("PRAGMA query_only=ON", nil); err != nil {
		return err
	}
	if code := C.quickcheck_stand_in(db); code != 0 {
		return fmt.Errorf("register stand-in collations: %w", sqlite3.ErrNo(code))
	}
	return nil
}

// skipVirtualTables keeps SQLite's modules from checking their tables, whose format may be newer than they know. The
// b-tree walk still covers the tables in which the modules store their data.
func skipVirtualTables(conn *sqlite3.SQLiteConn) error {
	db, err := nativeHandle(conn)
	if err != nil {
		return err
	}
	if code := C.quickcheck_drop_modules(db); code != 0 {
		return fmt.Errorf("remove the modules of virtual tables: %w", sqlite3.ErrNo(code))
	}
	return nil
}

// readGate runs before each read of the main database file. If it returns false, the read fails.
type readGate func(offset int64, length int) bool

// hookReads installs a gate until unhook is called, which must happen before the connection closes. unhook returns the
// error of the first read that has failed.
func hookReads(conn *sqlite3.SQLiteConn, gate readGate) (unhook func() error, err error) {
	db, err := nativeHandle(conn)
	if err != nil {
		return nil, err
	}
	handle := cgo.NewHandle(gate)
	hook := C.quickcheck_hook_reads(db, C.uintptr_t(handle))
	if hook == nil {
		handle.Delete()
		return nil, errors.New("cannot intercept SQLite's reads")
	}
	return func() error {
		defer handle.Delete()
		if code := C.quickcheck_unhook_reads(hook); code != 0 {
			return fmt.Errorf("a read of the file has failed with SQLite's code %d", code)
		}
		return nil
	}, nil
}

//export quickcheckBeforeRead
func quickcheckBeforeRead(handle C.uintptr_t, offset C.longlong, length C.int) C.int {
	if cgo.Handle(handle).Value().(readGate)(int64(offset), int(length)) {
		return 1
	}
	return 0
}
