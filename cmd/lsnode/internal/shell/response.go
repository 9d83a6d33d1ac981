package shell

import (
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// This file reads the parts of Hrana's responses that the shell needs. Decoding them into the types of package hrana
// would take several times as long as the query.

// entryType is the type of an [entry].
type entryType uint8

const (
	entryUnknown entryType = iota
	entryBegin
	entryRow
	entryEnd
	entryStepError
	entryError
)

// entry is an event in the execution of a batch, like [hrana.Entry].
type entry struct {
	typ     entryType
	step    int         // for entryBegin and entryStepError
	cols    []hrana.Col // for entryBegin
	row     []value     // for entryRow
	effect              // for entryEnd
	failure *hrana.Error
}

// effect is what a statement has changed.
type effect struct {
	changed int64
	rowID   int64 // the connection's last_insert_rowid()
}

// stmtResult is like [hrana.StmtResult].
type stmtResult struct {
	done bool // the statement ran and succeeded
	cols []hrana.Col
	rows [][]value
	effect
}

// batchResult is like [hrana.BatchResult].
type batchResult struct {
	results []stmtResult
	errors  []*hrana.Error
}

// answer is like a [hrana.Answer] to one request.
type answer struct {
	baton   string
	results int // number of results, which should be 1
	batch   batchResult
	failure *hrana.Error
}

// readEntry reads a line of a cursor's response. It stores a row in rows.
func readEntry(r *jsonwalk.Reader, rows *rowStore) (e entry) {
	for name := range r.Object() {
		switch string(name) {
		case "type":
			e.typ = parseEntryType(r.Text())
		case "row":
			e.row = rows.read(r)
		case "step":
			e.step = int(r.Int())
		case "cols":
			e.cols = readCols(r)
		case "error":
			e.failure = readError(r)
		default:
			e.effect.readField(r, name)
		}
	}
	return e
}

func parseEntryType(name []byte) entryType {
	switch string(name) {
	case "step_begin":
		return entryBegin
	case "row":
		return entryRow
	case "step_end":
		return entryEnd
	case "step_error":
		return entryStepError
	case "error":
		return entryError
	}
	return entryUnknown
}

// readField reads the named member of a result, if it belongs to the effect.
func (e *effect) readField(r *jsonwalk.Reader, name []byte) {
	switch string(name) {
	case "affected_row_count":
		e.changed = r.Int()
	case "last_insert_rowid":
		if r.Peek() != 'n' {
			e.rowID, _ = strconv.ParseInt(string(r.Text()), 10, 64) // 0 stands for an unknown rowid
		}
	}
}

func readCols(r *jsonwalk.Reader) (cols []hrana.Col) {
	for range r.Array() {
		var col hrana.Col
		r.Decode(&col)
		cols = append(cols, col)
	}
	return cols
}

// readError reads an error or null.
func readError(r *jsonwalk.Reader) *hrana.Error {
	if r.Peek() == 'n' {
		return nil
	}
	e := new(hrana.Error)
	r.Decode(e)
	return e
}

func (a *answer) read(r *jsonwalk.Reader) {
	for name := range r.Object() {
		switch string(name) {
		case "baton":
			r.Decode(&a.baton)
		case "results":
			for range r.Array() {
				a.results++
				a.readResult(r)
			}
		}
	}
}

func (a *answer) readResult(r *jsonwalk.Reader) {
	for name := range r.Object() {
		switch string(name) {
		case "error":
			a.failure = readError(r)
		case "response":
			for name := range r.Object() {
				if string(name) == "result" {
					a.batch.read(r)
				}
			}
		}
	}
}

func (b *batchResult) read(r *jsonwalk.Reader) {
	var rows rowStore
	for name := range r.Object() {
		switch string(name) {
		case "step_results":
			for range r.Array() {
				b.results = append(b.results, readStmtResult(r, &rows))
			}
		case "step_errors":
			for range r.Array() {
				b.errors = append(b.errors, readError(r))
			}
		}
	}
}

// readStmtResult reads a result or null. It stores the result's rows in rows.
func readStmtResult(r *jsonwalk.Reader, rows *rowStore) (s stmtResult) {
	s.done = r.Peek() != 'n'
	for name := range r.Object() {
		switch string(name) {
		case "cols":
			s.cols = readCols(r)
		case "rows":
			for range r.Array() {
				s.rows = append(s.rows, rows.read(r))
			}
		default:
			s.effect.readField(r, name)
		}
	}
	return s
}
