package engine

import (
	"strconv"

	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream/sqltext"
)

// This file counts results and errors against maxResponse. Their columns and rows are counted by [request.charge].
//
// Every statement needs an entry in the response, even after the response is full. Each is therefore charged
// minResultSize before the request runs, and the rest once its size is known.

const (
	// minResultSize covers an error with the shortest message, or a response without a statement's result.
	minResultSize = 160
	// spareSize is the part of a response that rows cannot use, so that errors still fit after a large query.
	spareSize = 16 << 10
	// envelopeSize covers the part of a response that surrounds the results, including the baton. It also covers the
	// result that fills the response, and a COMMIT or ROLLBACK after it.
	envelopeSize = 4 << 10
	// stepSize is the number of bytes that surround the result of a batch's step.
	stepSize = len(",null,")
)

// fits reports whether the response has room for n more bytes of results and errors.
func (r *request) fits(n int) bool {
	return r.cursor.streaming() || n <= r.bytesLeft+r.discarded+spareSize
}

// executeCharged is like [request.execute] for a statement whose result is sent with around more bytes. If the
// response is full, it runs only a statement that ends the open transaction.
func (r *request) executeCharged(q *hrana.Stmt, around int) (*hrana.StmtResult, error) {
	if !r.fits(0) {
		if sql, err := r.text(q.SQL, q.SQLID); err != nil || r.isAutocommit() && r.lost == nil || !sqltext.Classify(sql).Ends() {
			return nil, errTooLarge
		}
	}
	before, written := r.bytesLeft, len(r.cursor.entries())
	result, err := r.execute(q)
	switch {
	case err == nil:
		r.chargeResult(result, around)
	case r.cursor == nil:
		r.discarded += before - r.bytesLeft
	case len(r.cursor.entries()) > written:
		r.bytesLeft -= len(`{"type":"step_begin","step":100000,"cols":[]}` + "\n")
	}
	return result, err
}

// chargeResult charges the part of a result that exceeds minResultSize. It cannot fail, because the statement has
// already run.
func (r *request) chargeResult(result *hrana.StmtResult, around int) {
	size := around + len(`{"cols":[],"rows":[],"affected_row_count":,"last_insert_rowid":"",`+
		`"replication_index":"18446744073709551615","rows_read":,"rows_written":,"query_duration_ms":3600000.001}`)
	var digits [20]byte
	for _, n := range [...]int64{result.Affected, result.RowsRead, result.RowsWritten} {
		size += len(strconv.AppendInt(digits[:0], n, 10))
	}
	if result.RowID != nil {
		size += len(*result.RowID)
	}
	r.bytesLeft -= size - minResultSize
}

// chargeError charges the part of an error that exceeds minResultSize, and reports whether it fits. A long message
// needs more memory than was reserved in advance, and is charged like a row.
func (r *request) chargeError(e *hrana.Error) bool {
	size := len(`{"type":"step_error","step":100000,"error":{"message":"","code":""}},`) + len(e.Code) + escapedLen(e.Message)
	if size <= minResultSize {
		return true
	}
	short := min(size, resultSize)
	if !r.fits(size-minResultSize) || size > short && r.charge(size-short) != nil {
		return false
	}
	r.bytesLeft -= short - minResultSize
	return true
}
