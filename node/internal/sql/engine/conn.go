package engine

// #include <stdlib.h>
// #include "sqlite.h"
import "C"

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"unsafe"

	_ "github.com/mattn/go-sqlite3" // the SQLite that is called here

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// SQLite's results that matter here.
const (
	codeError     = 1
	codeBusy      = 5
	codeNoMem     = 7
	codeReadonly  = 8
	codeInterrupt = 9
	codeTooBig    = 18
	codeRow       = 100
	codeDone      = 101
)

// sqliteError is what SQLite says of a statement.
type sqliteError struct {
	code    int // the extended one
	message string
}

func (e *sqliteError) Error() string { return e.message }

func (e *sqliteError) is(code int) bool { return e.code&0xff == code }

// isCode tells whether an error is one of SQLite's of that kind.
func isCode(err error, code int) bool {
	var e *sqliteError
	return errors.As(err, &e) && e.is(code)
}

// conn is one connection. It is used by one goroutine at a time, but for interrupt.
type conn struct {
	c *C.struct_connection

	mu sync.Mutex // held while it is closed or interrupted
}

// open opens a database's file, which must exist.
func open(path string, write, keys bool, maxValue int) (*conn, error) {
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	c := &conn{c: (*C.struct_connection)(C.calloc(1, C.sizeof_struct_connection))}
	if rc := C.connection_open(c.c, name, flag(write), flag(keys), C.int(maxValue)); rc != 0 {
		err := c.fail(rc)
		c.close()
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return c, nil
}

func flag(b bool) C.int {
	if b {
		return 1
	}
	return 0
}

// close ends the connection, and rolls back what it has not committed.
func (c *conn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.c == nil {
		return
	}
	C.sqlite3_close_v2(c.c.db)
	C.free(unsafe.Pointer(c.c))
	c.c = nil
}

// interrupt ends the statement that runs, at any time and from anywhere.
func (c *conn) interrupt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.c != nil {
		C.sqlite3_interrupt(c.c.db)
	}
}

func (c *conn) fail(rc C.int) error {
	e := &sqliteError{code: int(rc), message: "out of memory"}
	if c.c.db != nil {
		e.code, e.message = int(C.sqlite3_extended_errcode(c.c.db)), C.GoString(C.sqlite3_errmsg(c.c.db))
	}
	return e
}

func (c *conn) commits() int         { return int(c.c.commits) }
func (c *conn) autocommit() bool     { return C.sqlite3_get_autocommit(c.c.db) != 0 }
func (c *conn) keys() bool           { return C.connection_keys(c.c) != 0 }
func (c *conn) rowID() int64         { return int64(C.sqlite3_last_insert_rowid(c.c.db)) }
func (c *conn) setRowID(rowID int64) { C.sqlite3_set_last_insert_rowid(c.c.db, C.int64_t(rowID)) }

// total returns how many rows the connection has changed, and changes how many its last statement has.
func (c *conn) total() int64   { return int64(C.sqlite3_total_changes64(c.c.db)) }
func (c *conn) changes() int64 { return int64(C.sqlite3_changes64(c.c.db)) }

// writing tells whether the connection has the write lock.
func (c *conn) writing() bool { return C.sqlite3_txn_state(c.c.db, nil) == 2 }

// stmt is a prepared statement.
type stmt struct {
	c *conn
	s *C.sqlite3_stmt // nil: there was only white space, or a comment
}

// textOf returns SQL as prepare takes it: with a zero byte at its end, and none before.
func textOf(sql string) ([]byte, error) {
	if strings.IndexByte(sql, 0) >= 0 {
		return nil, &sqliteError{code: codeError,
			message: "a statement with a zero byte: bind text that has one as an argument"}
	}
	return append([]byte(sql), 0), nil
}

// prepare returns the first statement of a text, and how long it is.
func (c *conn) prepare(text []byte) (s stmt, length int, err error) {
	used := C.int(0)
	s.c = c
	if rc := C.connection_prepare(c.c, (*C.char)(unsafe.Pointer(&text[0])), C.int(len(text)), &s.s, &used); rc != 0 {
		return s, 0, c.fail(rc)
	}
	return s, min(int(used), len(text)-1), nil
}

// only prepares a text that is to be one statement.
func (c *conn) only(sql string) (stmt, error) {
	text, err := textOf(sql)
	if err != nil {
		return stmt{}, err
	}
	s, length, err := c.prepare(text)
	if err != nil {
		return s, err
	}
	if s.s == nil {
		return s, &sqliteError{code: codeError, message: "there is no statement"}
	}
	more, _, err := c.prepare(text[length:])
	more.finalize()
	if more.s != nil || err != nil {
		s.finalize()
		return s, &sqliteError{code: codeError, message: "there is more than one statement: send a batch or a sequence"}
	}
	return s, nil
}

func (s stmt) finalize()       { C.sqlite3_finalize(s.s) }
func (s stmt) readonly() bool  { return C.sqlite3_stmt_readonly(s.s) != 0 }
func (s stmt) isExplain() bool { return C.sqlite3_stmt_isexplain(s.s) != 0 }

// params returns the names of a statement's parameters.
func (s stmt) params() []hrana.Param {
	all := make([]hrana.Param, C.sqlite3_bind_parameter_count(s.s))
	for i := range all {
		all[i].Name = optional(C.sqlite3_bind_parameter_name(s.s, C.int(i+1)))
	}
	return all
}

func optional(text *C.char) *string {
	if text == nil {
		return nil
	}
	s := C.GoString(text)
	return &s
}

// cols returns a statement's columns.
func (s stmt) cols() []hrana.Col {
	all := make([]hrana.Col, C.sqlite3_column_count(s.s))
	for i := range all {
		all[i] = hrana.Col{Name: C.GoString(C.sqlite3_column_name(s.s, C.int(i))),
			DeclType: optional(C.sqlite3_column_decltype(s.s, C.int(i)))}
	}
	return all
}

// bind gives the statement its arguments: by place, then by name.
func (s stmt) bind(q *hrana.Stmt) error {
	count := int(C.sqlite3_bind_parameter_count(s.s))
	if len(q.Args) > count {
		return fmt.Errorf("%d arguments for %d parameters", len(q.Args), count)
	}
	bound := make([]bool, count+1)
	set := func(at int, v hrana.Value) error {
		bound[at] = true
		return s.bindValue(at, v)
	}
	for i, v := range q.Args {
		if err := set(i+1, v); err != nil {
			return fmt.Errorf("argument %d: %w", i+1, err)
		}
	}
	for _, named := range q.NamedArgs {
		at := s.parameter(named.Name)
		if at == 0 {
			return fmt.Errorf("argument %q: the statement has no parameter of that name", named.Name)
		}
		if err := set(at, named.Value); err != nil {
			return fmt.Errorf("argument %q: %w", named.Name, err)
		}
	}
	for i := 1; i <= count; i++ {
		if !bound[i] && (len(q.NamedArgs) == 0 || C.sqlite3_bind_parameter_name(s.s, C.int(i)) != nil) {
			return fmt.Errorf("parameter %d has no argument", i)
		}
	}
	return nil
}

// parameter returns the place of a parameter; 0: there is none. The sign before the name may be missing.
func (s stmt) parameter(name string) int {
	for _, sign := range []string{"", ":", "@", "$"} {
		text := C.CString(sign + name)
		at := C.sqlite3_bind_parameter_index(s.s, text)
		C.free(unsafe.Pointer(text))
		if at != 0 {
			return int(at)
		}
	}
	return 0
}

func (s stmt) bindValue(at int, v hrana.Value) error {
	native, err := v.Native()
	if err != nil {
		return err
	}
	var rc C.int
	switch native := native.(type) { // null is what a parameter is without
	case int64:
		rc = C.sqlite3_bind_int64(s.s, C.int(at), C.int64_t(native))
	case float64:
		rc = C.sqlite3_bind_double(s.s, C.int(at), C.double(native))
	case string:
		text := []byte(native + "\x00")
		rc = C.statement_bind_text(s.s, C.int(at), (*C.char)(unsafe.Pointer(&text[0])), C.int(len(native)))
	case []byte:
		rc = C.statement_bind_blob(s.s, C.int(at), unsafe.Pointer(unsafe.SliceData(native)), C.int(len(native)))
	}
	if rc != 0 {
		return s.c.fail(rc)
	}
	return nil
}

// value returns what the present row has in a column.
func (s stmt) value(column int) any {
	i := C.int(column)
	switch C.sqlite3_column_type(s.s, i) {
	case 1:
		return int64(C.sqlite3_column_int64(s.s, i))
	case 2:
		return float64(C.sqlite3_column_double(s.s, i))
	case 3:
		text := C.sqlite3_column_text(s.s, i) // before its length is asked for
		return C.GoStringN((*C.char)(unsafe.Pointer(text)), C.sqlite3_column_bytes(s.s, i))
	case 4:
		blob := C.sqlite3_column_blob(s.s, i)
		return C.GoBytes(blob, C.sqlite3_column_bytes(s.s, i))
	}
	return nil
}

// errTooLarge ends a statement whose rows are more than an answer may hold.
var errTooLarge = errors.New("the rows are more than an answer holds")

// run runs the statement to its end, and calls each with the values of a row and what they take in an
// answer; nil: the rows are not wanted. Whatever ends it before, also an error of each, a write is undone.
func (s stmt) run(ctx context.Context, each func(row []hrana.Value, size int) error) (err error) {
	defer context.AfterFunc(ctx, s.c.interrupt)()
	columns := int(C.sqlite3_column_count(s.s))
	for {
		switch rc := C.sqlite3_step(s.s); rc {
		case codeRow:
		case codeDone: // if the last row was too much, nothing more is
			return nil
		default:
			return errors.Join(err, s.c.fail(rc))
		}
		if err != nil || each == nil {
			continue
		}
		row, all := make([]hrana.Value, columns), 0
		for i := range row {
			v := s.value(i)
			row[i] = hrana.ValueOf(v)
			all += size(v)
		}
		if err = each(row, all); err != nil { // from here on SQLite ends it, so that it is undone whole
			s.c.interrupt()
		}
	}
}

// size is about what a value takes in an answer.
func size(v any) int {
	const around = len(`{"type":"integer","value":"1234567890"},`)
	switch v := v.(type) {
	case string:
		n := around + len(v)
		for i := range len(v) {
			if c := v[i]; c < ' ' || c == '<' || c == '>' || c == '&' { // JSON has six characters for it
				n += 5
			}
		}
		return n
	case []byte:
		return around + len(v)*4/3
	}
	return around
}
