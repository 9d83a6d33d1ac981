package engine

// #include <stdlib.h>
// #include "connection.h"
import "C"

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unsafe"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// SQLite's datatype codes.
const (
	typeInteger = 1
	typeFloat   = 2
	typeText    = 3
	typeBlob    = 4
)

// stmt is a prepared statement.
type stmt struct {
	c           *conn
	s           *C.sqlite3_stmt
	kind        sqltext.Kind
	readonly    bool // running the statement does not write to the database
	explain     bool
	paramCount  int
	schemaRow   string // set by [conn.prepareSchemaInsert]
	dataVersion bool   // the statement is PRAGMA data_version

	cols    []hrana.Col // shared with responses, so it is replaced rather than modified
	version C.int       // how often SQLite had recompiled the statement when cols was read
	key     string      // the statement's key in the connection's cache; empty if it is not cached

	// These fields are set only for DROP TABLE. The first is the name of the table to drop. The second names
	// another table that the drop may change through a foreign key or trigger, if there is one.
	dropped, alsoWrites string
	dropsTemp           bool
	// renamed is the old name of the table that an ALTER TABLE renames in the main database, or empty.
	renamed string
}

// script is SQL text followed by a zero byte. The terminator lets SQLite read the text without copying it.
type script string

// newScript returns sql as a script. It rejects SQL that contains a zero byte.
func newScript(sql string) (script, error) {
	if strings.IndexByte(sql, 0) >= 0 {
		return "", &sqliteError{code: codeError,
			message: "the SQL contains a zero byte; pass such text as an argument instead"}
	}
	return script(sql + "\x00"), nil
}

// sql returns the text without the terminator.
func (t script) sql() string { return string(t[:len(t)-1]) }

// done reports whether the script contains no more statements.
func (t script) done() bool { return sqltext.IsEmpty(t.sql()) }

// prepare compiles the first statement of text and returns the remaining text. It fails if there is no
// statement. The cached argument is true if the caller will retain the statement.
func (c *conn) prepare(text script, cached bool) (_ *stmt, rest script, err error) {
	c.checkSchema()
	var (
		handle *C.sqlite3_stmt
		used   C.int
	)
	rc := C.connection_prepare(c.c, (*C.char)(unsafe.Pointer(unsafe.StringData(string(text)))), C.int(len(text)),
		cBool(cached), &handle, &used)
	if rc != 0 {
		err = c.fail(rc)
	} else if handle == nil {
		err = errNoStatement
	}
	defer c.noteSetting() // last, because it may prepare another statement
	if err != nil {
		return nil, text, err
	}
	s := &stmt{c: c, s: handle, kind: sqltext.Classify(text.sql()), readonly: C.sqlite3_stmt_readonly(handle) != 0,
		explain: C.sqlite3_stmt_isexplain(handle) != 0, paramCount: int(C.sqlite3_bind_parameter_count(handle)),
		dropped: C.GoString(c.c.dropped), alsoWrites: C.GoString(c.c.also_writes), dropsTemp: c.c.drops_temp != 0}
	pragma, _ := sqltext.ParsePragma(text.sql())
	s.dataVersion = pragma == "data_version"
	if c.c.renames != 0 {
		s.renamed = C.GoString(c.c.altered)
	}
	s.readCols()
	return s, text[min(int(used), len(text)-1):], nil
}

// checkSchema makes SQLite reload its cached schema if another connection has changed it. SQLite notices such a
// change only when it runs a statement, so checkSchema runs a dummy query. Preparing a statement against the
// old schema could fail or report the wrong columns.
//
// One successful check suffices until the connection is next borrowed from the pool. Inside a transaction the
// check is skipped, because the dummy query would start the transaction's snapshot before the client's first
// statement.
func (c *conn) checkSchema() {
	if !c.schemaChecked && c.autocommit() {
		// An error need not be returned here. If the schema cannot be read, the client's own statement fails in
		// the same way.
		c.schemaChecked = c.exec("SELECT 1 FROM main.sqlite_schema LIMIT 0") == nil
	}
}

var (
	errNoStatement    = &sqliteError{code: codeError, message: "there is no statement"}
	errManyStatements = &sqliteError{code: codeError, message: "there is more than one statement; send them one at a time, or over HTTP as a batch or a sequence"}
)

// prepareSingle compiles sql, which must contain exactly one statement.
func (c *conn) prepareSingle(sql string) (*stmt, error) { return c.compileSingle(sql, false) }

// compileSingle implements prepareSingle. See [conn.prepare] for the cached argument.
func (c *conn) compileSingle(sql string, cached bool) (*stmt, error) {
	if values, ok := dump.SchemaInsert(sql); ok {
		return c.prepareSchemaInsert(values)
	}
	text, err := newScript(sql)
	if err != nil {
		return nil, err
	}
	s, rest, err := c.prepare(text, cached)
	if err == nil && !rest.done() {
		s.finalize()
		return nil, errManyStatements
	}
	return s, err
}

// prepareCached is like prepareSingle, but reuses statements. The caller calls [stmt.release].
func (c *conn) prepareCached(sql string) (*stmt, error) {
	if s := c.cache[sql]; s != nil {
		// This statement may start a transaction, and checkSchema does nothing inside a transaction. So reload
		// a changed schema now.
		if s.kind.ControlsTransaction() {
			c.checkSchema()
		}
		return s, nil
	}
	cached := len(sql) <= maxCachedText && cacheable(sqltext.Classify(sql))
	s, err := c.compileSingle(sql, cached)
	if err != nil || !cached || !cacheable(s.kind) {
		return s, err
	}
	if len(c.cache) >= maxCached {
		for _, victim := range c.cache { // Map order is random, which is good enough for eviction.
			victim.finalize()
			break
		}
	}
	s.key = strings.Clone(sql) // Copy sql, because it may point into a large request body.
	c.cache[s.key] = s
	return s, nil
}

// cacheable reports whether prepared statements of a kind may be cached. Schema changes are not worth reusing. A
// PRAGMA is unsafe to reuse, because SQLite may apply it while preparing it instead of while running it.
func cacheable(k sqltext.Kind) bool {
	return k == sqltext.Query || k == sqltext.Change || k.ControlsTransaction()
}

// outdated reports whether the error of a cached statement means that its SQL no longer compiles. SQLite recompiles
// a statement when it runs after a schema change.
func (s *stmt) outdated(err error) bool {
	if s.key == "" || !isCode(err, codeError) {
		return false
	}
	again, err := s.c.prepareSingle(s.key)
	if err == nil {
		again.finalize()
	}
	return err != nil
}

// release finalizes s unless it is cached.
func (s *stmt) release() {
	if s.key == "" {
		s.finalize()
	}
}

// finalize frees s and removes it from the cache.
func (s *stmt) finalize() {
	delete(s.c.cache, s.key)
	C.sqlite3_finalize(s.s)
	s.s, s.key = nil, ""
}

// reset ends the statement's execution, which releases its locks unless a transaction is open.
func (s *stmt) reset() {
	C.statement_reset(s.c.c, s.s)
}

// params returns the names of a statement's parameters.
func (s *stmt) params() []hrana.Param {
	all := make([]hrana.Param, s.paramCount)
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

func (s *stmt) readCols() {
	// A schema change returns no rows. For ALTER TABLE, SQLite reports the columns of its internal constraint check.
	if s.kind == sqltext.Schema {
		s.cols = []hrana.Col{}
		return
	}
	s.cols = make([]hrana.Col, C.sqlite3_column_count(s.s))
	for i := range s.cols {
		s.cols[i] = hrana.Col{Name: C.GoString(C.sqlite3_column_name(s.s, C.int(i))),
			DeclType: optional(C.sqlite3_column_decltype(s.s, C.int(i)))}
	}
}

// bind binds the positional arguments of q and then its named arguments. It rejects surplus and missing
// arguments, with one exception: if q has named arguments, an unnamed parameter without an argument stays NULL.
func (s *stmt) bind(q *hrana.Stmt) error {
	if len(q.Args) > s.paramCount {
		return fmt.Errorf("%d arguments for %d parameters", len(q.Args), s.paramCount)
	}
	for i, v := range q.Args {
		if err := s.bindValue(i+1, v); err != nil {
			return fmt.Errorf("argument %d: %w", i+1, err)
		}
	}
	named := make([]bool, s.paramCount+1)
	for _, arg := range q.NamedArgs {
		at := s.parameter(arg.Name)
		if at == 0 {
			return fmt.Errorf("argument %q: the statement has no parameter of that name", arg.Name)
		}
		if err := s.bindValue(at, arg.Value); err != nil {
			return fmt.Errorf("argument %q: %w", arg.Name, err)
		}
		named[at] = true
	}
	for i := len(q.Args) + 1; i <= s.paramCount; i++ {
		if !named[i] && (len(q.NamedArgs) == 0 || C.sqlite3_bind_parameter_name(s.s, C.int(i)) != nil) {
			return fmt.Errorf("parameter %d has no argument", i)
		}
	}
	return nil
}

// parameter returns the index of a named parameter, or 0 if there is none. The name may omit its ":", "@"
// or "$" prefix.
func (s *stmt) parameter(name string) int {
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

func (s *stmt) bindValue(at int, v hrana.Value) error {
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
		rc = C.statement_bind_text(s.s, C.int(at), (*C.char)(unsafe.Pointer(unsafe.StringData(native))), C.int(len(native)))
	case []byte:
		rc = C.statement_bind_blob(s.s, C.int(at), unsafe.Pointer(unsafe.SliceData(native)), C.int(len(native)))
	}
	if rc != 0 {
		return s.c.fail(rc)
	}
	return nil
}

// step advances to the next row and reports whether there is one. If the want argument is true, the same cgo
// call also fetches the row's values, which [stmt.row] then returns.
func (s *stmt) step(want bool) (bool, error) {
	if s.schemaRow != "" {
		return false, s.c.restoreVirtualTable(s.schemaRow)
	}
	switch rc := C.statement_step(s.c.c, s.s, cBool(want)); rc {
	case codeRow, codeDone:
		if s.version != s.c.c.version { // SQLite has recompiled the statement, perhaps for a new schema.
			s.version = s.c.c.version
			s.readCols()
		}
		if s.dataVersion && want && rc == codeRow {
			s.c.c.cells.integer = s.c.c.data_version
		}
		return rc == codeRow, nil
	case C.ROW_UNREADABLE:
		s.abort()
		return false, s.c.fail(codeNoMem)
	default:
		return false, s.c.fail(rc)
	}
}

// abort interrupts a write that is still returning rows (as with RETURNING), so that SQLite rolls its changes
// back. Resetting the statement would keep them. abort does nothing for a read-only statement.
func (s *stmt) abort() {
	if !s.readonly {
		C.sqlite3_interrupt(s.c.c.db)
		// Step the statement once more, so that SQLite notices the interrupt and rolls back the statement's
		// changes.
		C.sqlite3_step(s.s)
	}
}

// cell is a column of the current row. It is valid until the statement is reset, or any statement on the
// connection is stepped.
type cell struct{ c C.struct_cell }

// row returns the row that the last call to [stmt.step] fetched.
func (s *stmt) row() []cell {
	return unsafe.Slice((*cell)(unsafe.Pointer(s.c.c.cells)), s.c.c.columns)
}

// data returns the bytes of a text or blob, in SQLite's memory.
func (v *cell) data() []byte { return unsafe.Slice((*byte)(v.c.bytes), v.c.length) }

func (v *cell) isText() bool { return v.c.kind == typeText }

// native returns the cell as nil, an int64, a float64, a string or a []byte. A []byte is valid only as long
// as the cell.
func (v *cell) native() any {
	switch v.c.kind {
	case typeInteger:
		return int64(v.c.integer)
	case typeFloat:
		return float64(v.c.real)
	case typeText:
		return string(v.data())
	case typeBlob:
		return v.data()
	}
	return nil
}

// appendJSON appends the cell as a [hrana.Value]. It avoids [cell.native], whose result is allocated.
func (v *cell) appendJSON(b []byte) []byte {
	switch v.c.kind {
	case typeInteger:
		return hrana.AppendValue(b, int64(v.c.integer))
	case typeFloat:
		return hrana.AppendValue(b, float64(v.c.real))
	case typeText:
		return hrana.AppendValue(b, unsafe.String((*byte)(v.c.bytes), v.c.length))
	case typeBlob:
		return hrana.AppendValue(b, v.data())
	}
	return hrana.AppendValue(b, nil)
}

// size returns an upper bound on the number of bytes that the cell occupies in a JSON response.
func (v *cell) size() int {
	switch v.c.kind {
	case typeInteger:
		var digits [20]byte
		return len(`{"type":"integer","value":""},`) + len(strconv.AppendInt(digits[:0], int64(v.c.integer), 10))
	case typeFloat:
		return len(`{"type":"float","value":-0.0000012345678901234567},`)
	case typeText:
		return len(`{"type":"text","value":""},`) + escapedLen(v.data())
	case typeBlob:
		return len(`{"type":"blob","base64":""},`) + base64.RawStdEncoding.EncodedLen(int(v.c.length))
	}
	return len(`{"type":"null"},`)
}

// query runs SQL that comes from the engine rather than from a client, and passes each row to a callback. The
// callback may run further queries. Unlike a client's query, the result may contain text that is not valid
// UTF-8.
func (c *conn) query(sql string, each func(row []any) error) error {
	s, err := c.prepareSingle(sql)
	if err != nil {
		return err
	}
	defer s.finalize()
	defer s.reset()
	for {
		more, err := s.step(true)
		if !more {
			return err
		}
		cells := s.row()
		row := make([]any, len(cells))
		for i := range cells {
			row[i] = cells[i].native()
			if blob, ok := row[i].([]byte); ok {
				row[i] = append([]byte{}, blob...)
			}
		}
		if err := each(row); err != nil {
			return err
		}
	}
}
