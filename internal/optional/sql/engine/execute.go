package engine

import (
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// output says how much of a statement's result the response includes.
type output int

const (
	discardResult output = iota
	discardRows
	keepRows
)

// execute runs one statement.
func (r *request) execute(q *hrana.Stmt) (_ *stmtResult, err error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	kind := sqltext.Classify(sql)
	defer func() { r.abortIfSkipped(kind, err) }()
	if kind.Begins() || kind.Ends() {
		if _, rest := sqltext.Cut(sql); !sqltext.IsEmpty(rest) {
			return nil, errManyStatements
		}
	}
	if r.endsLostTransaction(kind) {
		result := &stmtResult{Cols: []hrana.Col{}}
		r.cursor.begin(result.Cols)
		return result, nil
	}
	if kind == sqltext.BeginReadOnly {
		sql, r.readOnlyTxn = "BEGIN", r.readOnlyTxn || r.isAutocommit()
	}
	if err := r.beforeStatement(kind); err != nil {
		r.readOnlyTxn = r.readOnlyTxn && (r.inTransaction() || r.lost != nil)
		return nil, err
	}
	s, err := r.conn.prepareCached(sql)
	if err != nil {
		return nil, r.prepareError(err)
	}
	out := keepRows
	if q.WantRows != nil && !*q.WantRows {
		out = discardRows
	}
	return r.run(s, q, out)
}

// endsLostTransaction reports whether a statement, typically ROLLBACK, merely ends a transaction that was
// already aborted. If so, it clears r.lost, the error that records the abort. The caller must not pass such a
// statement to SQLite.
//
// Either lsnode or SQLite can abort a transaction. After an abort by SQLite, the client may skip ROLLBACK, so
// BEGIN also clears r.lost.
func (r *request) endsLostTransaction(kind sqltext.Kind) bool {
	switch {
	case r.lost == nil:
		return false
	// The client normally ends an aborted transaction with ROLLBACK. If the transaction was read-only, accept
	// COMMIT too: there were no writes to lose, so reporting success is accurate.
	case kind == sqltext.Rollback, kind == sqltext.Commit && r.readOnlyTxn:
		r.lost, r.rolledBack, r.readOnlyTxn = nil, false, false
		return true
	case r.rolledBack && kind.Begins():
		r.lost, r.rolledBack, r.readOnlyTxn = nil, false, false
	}
	return false
}

// beforeStatement gets an SQLite connection for a statement of the given kind. If the kind shows
// that it writes, beforeStatement first waits for the client's turn to write. Waiting comes first so that
// queued writers need not hold connections.
func (r *request) beforeStatement(kind sqltext.Kind) error {
	r.waited = 0
	r.yieldTurn()
	if r.ctx.Err() != nil {
		return errInterrupted
	}
	if r.lost != nil && (!r.rolledBack || kind != sqltext.Query) {
		return r.lost
	}
	if kind.Writes() {
		if err := r.beforeWrite(); err != nil {
			return err
		}
	}
	return r.connect(!r.readOnlyTxn && !r.cursor.streaming())
}

// beforeWrite blocks until it is this client's turn to write to the database. It returns an error if the write
// must be rejected, or errNeedsPrimary if it must be forwarded to the primary.
func (r *request) beforeWrite() error {
	switch {
	case r.lost != nil:
		return r.lost
	case r.readOnlyTxn:
		return errReadonly
	case r.mustForwardWrites():
		return errNeedsPrimary
	case !r.task.Write:
		// The client lacks write permission, so it need not queue with the writers. Its connection is
		// read-only, and SQLite itself will reject the write.
		return nil
	case !r.task.Primary && !r.inTransaction():
		return fmt.Errorf("%w: this request has read in a transaction on a follower; send the write in a new request", errReadonly)
	}
	return r.awaitTurn()
}

// run binds the arguments of q to the prepared statement s, executes s and releases it. The time limit of the
// open transaction applies, or else the limit for a single statement.
func (r *request) run(s *stmt, q *hrana.Stmt, out output) (*stmtResult, error) {
	c, open, write := r.conn, r.inTransaction(), !s.readonly && !s.explain
	if r.oldTxn && !s.kind.ControlsTransaction() {
		// This statement runs in a transaction that an earlier request started on this node. The request can no
		// longer be repeated on another node, which would see different data.
		r.cannotMove = true
	}
	if err := r.ready(s, q, write, out); err != nil {
		s.reset()
		s.release()
		return nil, err
	}
	start, before := time.Now(), c.total()
	if !open && r.snapshot == nil {
		r.begun = start
	}
	// The first write restarts the clock, because a write transaction has its own limit.
	begun := r.begun
	if write && !c.writing() {
		begun = start
	}
	limit := timeoutsFor(r.task, open || r.cursor.streaming(), write || c.writing()).total
	deadline := begun.Add(limit)
	result := &stmtResult{Index: hrana.Unset}
	err, expired := error(errInterrupted), true
	if start.Before(deadline) {
		c.limit(deadline.Sub(start), r.waited)
		if err = r.guardRename(s); err == nil {
			err = r.guardDrop(s, func() error { return r.readRows(s, result, out, deadline) })
		}
		expired = c.unlimit() || errors.Is(err, errStalled)
	} else {
		s.reset()
	}
	if c.writing() { // A write to a temporary table must not prolong a read transaction.
		r.begun = begun
	}
	r.commits += c.takeCommits()
	outdated := err != nil && s.outdated(err)
	if write && s.kind == sqltext.Change && !outdated {
		c.ownChanges()
	}
	if c.hasTemp() && c.autocommit() && (write || open) {
		r.temp = c.holdsTemp()
	}
	// Release the statement before handleFailure, which may give the connection to another client.
	s.release()
	if outdated {
		err = r.prepareError(err)
	} else if err != nil {
		err = r.handleFailure(err, open, expired, limit)
	}
	if !r.inTransaction() {
		r.oldTxn, r.readOnlyTxn = false, r.readOnlyTxn && r.lost != nil
	}
	if err != nil {
		return nil, err
	}
	rowID := strconv.FormatInt(c.rowID(), 10)
	result.RowID, result.RowsWritten = &rowID, c.total()-before
	result.DurationMS = float64(time.Since(start).Microseconds()) / 1000
	if write && result.RowsWritten > 0 {
		result.Affected = c.changes()
	}
	return result, nil
}

// The ready method gets a statement ready to run. It waits for other writers if the statement writes, and binds
// the arguments. It also reserves memory for any column names that the response will include.
func (r *request) ready(s *stmt, q *hrana.Stmt, write bool, out output) error {
	if write {
		if err := r.beforeWrite(); err != nil {
			return err
		}
	}
	r.conn.setDataVersion(r.task.DataVersion)
	if err := s.bind(q); err != nil {
		return &sqliteError{code: codeError, message: err.Error()}
	}
	if out == discardResult {
		return nil
	}
	return r.chargeText(colsSize(s.cols))
}

// readRows runs s to completion and stores its columns and rows in result. If the client used a cursor request,
// which returns rows one per line, the rows go to r.cursor instead. If a row cannot be returned, the
// statement's writes are rolled back.
func (r *request) readRows(s *stmt, result *stmtResult, out output, deadline time.Time) error {
	defer s.reset()
	more, err := s.step(out == keepRows)
	if err == nil && s.kind == sqltext.BeginWrite && s.c.fenced() {
		// SQLite has started a read transaction instead, whose COMMIT would succeed without confirming anything.
		return errors.Join(errReadonly, s.c.exec("ROLLBACK"))
	}
	if err == nil {
		// Read the columns only after the first step, which may recompile the statement.
		result.Cols = s.cols
		r.cursor.begin(s.cols)
		err = r.flushRows(s, deadline)
	}
	for more && err == nil {
		result.RowsRead++
		if out == keepRows {
			err = r.addRow(s, result, deadline)
		}
		if err == nil {
			more, err = s.step(out == keepRows)
		} else {
			s.abort()
		}
	}
	return err
}

// addRow adds the current row of s to result, or writes it to the cursor.
func (r *request) addRow(s *stmt, result *stmtResult, deadline time.Time) error {
	cells, size := s.row(), len("[],")
	if r.cursor != nil {
		size = len(rowStart + "[]" + rowEnd)
	}
	for i := range cells {
		if cells[i].isText() && !utf8.Valid(cells[i].data()) {
			return &sqliteError{code: codeMismatch, message: fmt.Sprintf("column %.100q of row %d is text that is not valid UTF-8, "+
				"which the protocol cannot carry; select it with CAST(... AS BLOB)", s.cols[i].Name, result.RowsRead)}
		}
		size += cells[i].size()
	}
	if err := r.charge(size); err != nil {
		return err
	}
	if r.cursor != nil {
		r.cursor.writeRow(cells, size)
		return r.flushRows(s, deadline)
	}
	result.Rows.add(cells, size)
	return nil
}

// colsSize estimates the number of bytes that cols occupy in a JSON response.
func colsSize(cols []hrana.Col) (n int) {
	for _, col := range cols {
		n += len(`{"name":"","decltype":null},`) + escapedLen(col.Name)
		if col.DeclType != nil {
			n += escapedLen(*col.DeclType)
		}
	}
	return n
}

// handleFailure returns the error to report for a failed statement. The open argument is true if a transaction
// was open before the statement. If that transaction timed out or SQLite rolled it back, handleFailure records
// that it was aborted.
func (r *request) handleFailure(err error, open, timedOut bool, limit time.Duration) error {
	if isCode(err, codeNoMem) {
		r.server.pool.closeIdle(func(*conn) bool { return true }) // Free memory for a retry.
	}
	switch {
	case isCode(err, codeReadonly) && r.conn.fenced() && r.canMove():
		return errNeedsPrimary // The file is fenced (closed to writes): this node is no longer, or not yet, the primary.
	case open && timedOut:
		r.disconnect()
		r.markLost(hrana.TransactionTimeout,
			fmt.Sprintf("the transaction took more than %s and was rolled back; send ROLLBACK, and retry in smaller parts",
				limit))
		return r.lost
	case open && r.conn.autocommit():
		r.markLost(hrana.TransactionLost,
			fmt.Sprintf("SQLite has rolled the transaction back: %.150s; send ROLLBACK, and retry the whole transaction", err))
		r.rolledBack = true
	case timedOut:
		return fmt.Errorf("%w: it took more than %s", err, limit)
	}
	return err
}
