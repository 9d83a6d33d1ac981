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

	_ "github.com/mattn/go-sqlite3" // links in the SQLite library that this package calls through cgo

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// SQLite result codes used by this package.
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

// sqliteError is an error reported by SQLite.
type sqliteError struct {
	code    int // extended result code
	message string
}

func (e *sqliteError) Error() string { return e.message }

func (e *sqliteError) is(code int) bool { return e.code&0xff == code }

// isCode reports whether err is an SQLite error with the given primary result code.
func isCode(err error, code int) bool {
	var e *sqliteError
	return errors.As(err, &e) && e.is(code)
}

// conn is an SQLite connection. Only interrupt may be called concurrently with other methods.
type conn struct {
	c *C.struct_connection

	mu sync.Mutex // serializes close and interrupt
}

// open opens an existing database file, read-only unless write is set. If keys is set, foreign keys are
// enforced. maxValue limits the size of a string or blob, in bytes.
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

// close closes the connection, rolling back any open transaction.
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

// interrupt aborts the running statement. It may be called from any goroutine, even after close.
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

// total returns the number of rows changed since the connection was opened. changes returns the number
// changed by the last INSERT, UPDATE or DELETE.
func (c *conn) total() int64   { return int64(C.sqlite3_total_changes64(c.c.db)) }
func (c *conn) changes() int64 { return int64(C.sqlite3_changes64(c.c.db)) }

// writing reports whether the connection holds the write lock.
func (c *conn) writing() bool { return C.sqlite3_txn_state(c.c.db, nil) == 2 }

// stmt is a prepared statement.
type stmt struct {
	c *conn
	s *C.sqlite3_stmt // nil if the SQL held only white space or comments
}

// textOf returns sql as the NUL-terminated bytes that prepare expects. It rejects SQL that contains a NUL.
func textOf(sql string) ([]byte, error) {
	if strings.IndexByte(sql, 0) >= 0 {
		return nil, &sqliteError{code: codeError,
			message: "a statement with a zero byte: bind text that has one as an argument"}
	}
	return append([]byte(sql), 0), nil
}

// prepare compiles the first statement in text and returns it with its length in bytes.
func (c *conn) prepare(text []byte) (s stmt, length int, err error) {
	used := C.int(0)
	s.c = c
	if rc := C.connection_prepare(c.c, (*C.char)(unsafe.Pointer(&text[0])), C.int(len(text)), &s.s, &used); rc != 0 {
		return s, 0, c.fail(rc)
	}
	return s, min(int(used), len(text)-1), nil
}

// prepareSingle compiles sql, which must contain exactly one statement.
func (c *conn) prepareSingle(sql string) (stmt, error) {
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

// cols returns the statement's result columns.
func (s stmt) cols() []hrana.Col {
	all := make([]hrana.Col, C.sqlite3_column_count(s.s))
	for i := range all {
		all[i] = hrana.Col{Name: C.GoString(C.sqlite3_column_name(s.s, C.int(i))),
			DeclType: optional(C.sqlite3_column_decltype(s.s, C.int(i)))}
	}
	return all
}

// bind binds the positional arguments of q and then its named arguments. It rejects surplus and missing
// arguments.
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

// parameter returns the index of a named parameter, or 0 if there is none. The name may omit its ":", "@"
// or "$" prefix.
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
	switch native := native.(type) { // nil needs no case: unbound parameters are NULL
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

// value returns a column of the current row.
func (s stmt) value(column int) any {
	i := C.int(column)
	switch C.sqlite3_column_type(s.s, i) {
	case 1:
		return int64(C.sqlite3_column_int64(s.s, i))
	case 2:
		return float64(C.sqlite3_column_double(s.s, i))
	case 3:
		text := C.sqlite3_column_text(s.s, i) // must be called before sqlite3_column_bytes
		return C.GoStringN((*C.char)(unsafe.Pointer(text)), C.sqlite3_column_bytes(s.s, i))
	case 4:
		blob := C.sqlite3_column_blob(s.s, i)
		return C.GoBytes(blob, C.sqlite3_column_bytes(s.s, i))
	}
	return nil
}

// errTooLarge aborts a statement whose rows exceed the response size limit.
var errTooLarge = errors.New("the rows are more than an answer holds")

// run steps the statement to completion. It passes every row and its approximate encoded size to the
// callback, or discards the rows if the callback is nil. If ctx is canceled or the callback fails, run
// interrupts the statement, so that SQLite rolls back its writes.
func (s stmt) run(ctx context.Context, each func(row []hrana.Value, size int) error) (err error) {
	defer context.AfterFunc(ctx, s.c.interrupt)()
	columns := int(C.sqlite3_column_count(s.s))
	for {
		switch rc := C.sqlite3_step(s.s); rc {
		case codeRow:
		// The statement finished before any interrupt took effect, so it succeeded even if the callback failed.
		case codeDone:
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
		if err = each(row, all); err != nil { // keep stepping until SQLite aborts the statement and rolls it back
			s.c.interrupt()
		}
	}
}

// size estimates the number of bytes that v occupies in a JSON response.
func size(v any) int {
	const around = len(`{"type":"integer","value":"1234567890"},`)
	switch v := v.(type) {
	case string:
		n := around + len(v)
		for i := range len(v) {
			if c := v[i]; c < ' ' || c == '<' || c == '>' || c == '&' { // JSON escapes these bytes as \uXXXX.
				n += 5
			}
		}
		return n
	case []byte:
		return around + len(v)*4/3
	}
	return around
}
