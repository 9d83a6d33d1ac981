package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// stream is the session state of one client. Only the request that checked it out of the [Server] may use
// it.
type stream struct {
	// The stream's current handle. It also carries the state that another node needs to continue the stream.
	baton hrana.Baton
	path  string // Path of the database file.
	write bool   // the client has write permission
	texts map[int32]string
	rowID int64

	conn        *conn        // non-nil during a request or an open transaction
	readonly    bool         // conn was opened read-only
	readOnlyTxn bool         // the transaction was started with BEGIN READONLY
	begun       time.Time    // when the transaction started or acquired the write lock
	commits     int          // Number of commits on this stream's closed connections.
	expiry      *time.Timer  // fires when the stream has been idle too long
	lost        *hrana.Error // Why the transaction was aborted, or nil. The client's ROLLBACK clears it.
	closed      bool
}

// errNeedsPrimary means that the pipeline had no effect and must run on the primary.
var errNeedsPrimary = errors.New("this is for the primary")

var (
	beginReadonly = regexp.MustCompile(`(?i)^\s*BEGIN\s+(TRANSACTION\s+)?READONLY\s*;?\s*$`)
	rollback      = regexp.MustCompile(`(?i)^\s*ROLLBACK(\s+TRANSACTION)?\s*;?\s*$`)
)

// request is the execution of one pipeline on a stream.
type request struct {
	*stream
	ctx  context.Context
	task worker.Task
	// A transaction was open on this node before the pipeline started, so the pipeline cannot be forwarded.
	txnWasOpen    bool
	bytesLeft     int // bytes left before the response size limit
	commitsBefore int // the stream's commit count when the request started
	cursor        *cursor
}

// do runs the requests of a pipeline in order. A failed request yields an error result and does not stop
// the others. Only errNeedsPrimary aborts the pipeline.
func (r *request) do(p *hrana.Pipeline) ([]hrana.Result, error) {
	results := make([]hrana.Result, 0, len(p.Requests))
	for i := range p.Requests {
		response, err := r.dispatch(&p.Requests[i])
		if errors.Is(err, errNeedsPrimary) {
			return nil, err
		}
		if err != nil {
			results = append(results, hrana.Result{Type: "error", Error: r.clientError(err)})
			continue
		}
		response.Type = p.Requests[i].Type
		results = append(results, hrana.Result{Type: "ok", Response: response})
	}
	open := r.conn != nil && !r.conn.autocommit()
	if !r.task.Primary && r.task.Write && (open && !r.readOnlyTxn || len(r.texts) > 0 && !r.closed) {
		// The pipeline leaves a transaction open or SQL stored. Later requests may use either to write, so the
		// whole pipeline must run on the primary.
		return nil, errNeedsPrimary
	}
	return results, nil
}

// dispatch runs one request of a pipeline.
func (r *request) dispatch(q *hrana.Request) (*hrana.Response, error) {
	if r.closed {
		return nil, &hrana.Error{Code: hrana.BadRequest, Message: "the stream is closed already"}
	}
	switch q.Type {
	case "execute":
		if q.Stmt == nil {
			break
		}
		result, err := r.execute(q.Stmt)
		return &hrana.Response{Result: result}, err
	case "batch":
		if q.Batch == nil {
			break
		}
		result, err := r.batch(q.Batch)
		return &hrana.Response{Result: result}, err
	case "sequence":
		result, err := r.sequence(q)
		return &hrana.Response{Result: result}, err
	case "describe":
		result, err := r.describe(q)
		return &hrana.Response{Result: result}, err
	case "store_sql":
		return &hrana.Response{}, r.store(q)
	case "close_sql":
		if q.SQLID != nil {
			delete(r.texts, *q.SQLID)
		}
		return &hrana.Response{}, nil
	case "get_autocommit":
		is := r.isAutocommit()
		return &hrana.Response{IsAutocommit: &is}, nil
	case "close":
		r.closed = true
		r.disconnect()
		return &hrana.Response{}, nil
	}
	return nil, &hrana.Error{Code: hrana.BadRequest,
		Message: fmt.Sprintf("request of type %q: it is not known, or lacks something", q.Type)}
}

func (r *request) isAutocommit() bool { return r.lost == nil && (r.conn == nil || r.conn.autocommit()) }

// connect opens the stream's SQLite connection if necessary. A new connection is writable only if the write
// argument is true, this node is primary, and the client has write permission.
func (r *request) connect(write bool) (err error) {
	write = write && r.task.Primary && r.task.Write
	// If a finished read-only transaction left a read-only connection, close it so that a writable one is
	// opened.
	if r.conn != nil && write && r.readonly && r.conn.autocommit() {
		r.disconnect()
	}
	if r.conn != nil {
		return nil
	}
	r.readonly = !write
	if r.conn, err = open(r.path, !r.readonly, !r.baton.NoKeys, maxValue); err != nil {
		if !r.task.Primary {
			return errors.Join(errNeedsPrimary, err)
		}
		return err
	}
	r.conn.setRowID(r.rowID)
	return nil
}

// disconnect saves the session state and closes the connection, rolling back any open transaction.
func (s *stream) disconnect() {
	if s.conn == nil {
		return
	}
	s.baton.NoKeys, s.rowID, s.commits = !s.conn.keys(), s.conn.rowID(), s.committed()
	s.conn.close()
	s.conn = nil
}

// committed returns the number of commits that the stream has made.
func (s *stream) committed() int {
	if s.conn == nil {
		return s.commits
	}
	return s.commits + s.conn.commits()
}

// text returns a request's SQL, given either inline or as the ID of a stored text.
func (r *request) text(sql *string, id *int32) (string, error) {
	switch {
	case sql != nil && id == nil:
		return *sql, nil
	case id == nil || sql != nil:
		return "", &hrana.Error{Code: hrana.BadRequest, Message: "want either sql or sql_id"}
	}
	stored, ok := r.texts[*id]
	if !ok {
		return "", &hrana.Error{Code: hrana.SQLNotStored,
			Message: fmt.Sprintf("no SQL is stored as %d: it was not, or the node has gone that had it: store it again", *id)}
	}
	return stored, nil
}

// store saves an SQL text for later requests in the stream.
func (r *request) store(q *hrana.Request) error {
	if q.SQL == nil || q.SQLID == nil {
		return &hrana.Error{Code: hrana.BadRequest, Message: "want sql and sql_id"}
	}
	if len(r.texts) >= maxTexts || len(*q.SQL) > maxText {
		return &hrana.Error{Code: hrana.BadRequest,
			Message: fmt.Sprintf("a stream keeps %d texts of %d bytes each: send it with the statement", maxTexts, maxText)}
	}
	if r.texts == nil {
		r.texts = map[int32]string{}
	}
	r.texts[*q.SQLID] = *q.SQL
	return nil
}

// execute runs one statement.
func (r *request) execute(q *hrana.Stmt) (*hrana.StmtResult, error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	if done, err := r.checkLost(sql); done || err != nil {
		r.cursor.begin([]hrana.Col{})
		return &hrana.StmtResult{Cols: []hrana.Col{}, Rows: [][]hrana.Value{}}, err
	}
	write := true
	if beginReadonly.MatchString(sql) && r.isAutocommit() {
		r.disconnect() // Disconnect, so that connect opens a new, read-only connection.
		sql, write, r.readOnlyTxn = "BEGIN", false, true
	}
	if err := r.connect(write); err != nil {
		return nil, err
	}
	s, err := r.conn.prepareSingle(sql)
	if err != nil {
		return nil, r.prepareError(err)
	}
	defer s.finalize()
	if r.needsPrimary(s) {
		return nil, errNeedsPrimary
	}
	if err := s.bind(q); err != nil {
		return nil, &sqliteError{code: codeError, message: err.Error()}
	}
	return r.run(s, q.WantRows == nil || *q.WantRows)
}

// mustRunLocally reports whether the request cannot be forwarded to the primary, because this node is the
// primary or holds the client's open transaction.
func (r *request) mustRunLocally() bool { return r.task.Primary || r.txnWasOpen }

// prepareError returns the error for a statement that could not be prepared. If the request can be
// forwarded, that is errNeedsPrimary, because the primary may have a newer schema. Otherwise it is err.
func (r *request) prepareError(err error) error {
	if r.mustRunLocally() {
		return err
	}
	return errNeedsPrimary
}

// needsPrimary reports whether s writes and must be forwarded to the primary. The writes of a client
// without write permission are not forwarded; they get SQLite's read-only error here.
func (r *request) needsPrimary(s stmt) bool {
	return !s.readonly() && !r.mustRunLocally() && r.task.Write
}

// run executes a prepared statement within its time limit or that of its transaction. The result includes
// the rows only if want is true.
func (r *request) run(s stmt, want bool) (*hrana.StmtResult, error) {
	c, open, write := r.conn, !r.conn.autocommit(), !s.readonly()
	if !open || write && !c.writing() {
		r.begun = time.Now()
	}
	limit := timeoutsFor(r.task, open, write || c.writing())
	ctx, cancel := context.WithDeadlineCause(r.ctx, r.begun.Add(limit.total), errTimeout)
	defer cancel()
	before := c.total()
	result := &hrana.StmtResult{Cols: s.cols(), Rows: [][]hrana.Value{}, Index: hrana.Unset}
	r.cursor.begin(result.Cols)
	each := r.rowHandler(result)
	if !want {
		each = nil
	}
	if err := s.run(ctx, each); err != nil {
		return nil, r.handleFailure(err, open, context.Cause(ctx) == errTimeout, limit)
	}
	rowID := strconv.FormatInt(c.rowID(), 10)
	result.RowID = &rowID
	if write && c.total() > before {
		result.Affected = c.changes()
	}
	return result, nil
}

// errTimeout is the context cause when a statement or transaction exceeds its time limit.
var errTimeout = errors.New("its time is up")

// handleFailure returns the error to report for a failed statement. open is true if a transaction was open
// before the statement. That transaction is marked as lost if it timed out or SQLite rolled it back.
func (r *request) handleFailure(err error, open, timedOut bool, limit timeouts) error {
	switch {
	case isCode(err, codeReadonly) && !r.readonly && !r.txnWasOpen && r.committed() == r.commitsBefore:
		return errNeedsPrimary // The file is fenced (closed to writes): this node is no longer, or not yet, the primary.
	case open && timedOut:
		r.disconnect()
		r.markLost(hrana.TransactionTimeout,
			fmt.Sprintf("the transaction took more than %s and was rolled back: do all of it again, in smaller parts",
				limit.total))
		return r.lost
	case open && r.conn.autocommit():
		r.markLost(hrana.TransactionLost,
			fmt.Sprintf("SQLite has rolled the transaction back: %s: send ROLLBACK, and do all of it again", err))
	case timedOut:
		return fmt.Errorf("%w: it took more than %s", err, limit.total)
	}
	return err
}

// markLost records that the stream's transaction was aborted. The stream then rejects statements with the
// given error until the client sends ROLLBACK.
func (s *stream) markLost(code, why string) { s.lost = &hrana.Error{Code: code, Message: why} }

// checkLost intercepts statements after the stream's transaction was aborted. For a ROLLBACK it clears that
// state and returns true, so that the caller skips the statement. For any other statement it returns the
// reason for the abort. If no transaction was aborted, it returns false and nil.
func (r *request) checkLost(sql string) (done bool, err error) {
	if r.lost == nil {
		return false, nil
	}
	if !rollback.MatchString(sql) {
		return false, r.lost
	}
	r.lost = nil
	return true, nil
}

// batch runs the steps whose conditions hold.
func (r *request) batch(b *hrana.Batch) (*hrana.BatchResult, error) {
	result := &hrana.BatchResult{Results: make([]*hrana.StmtResult, len(b.Steps)),
		Errors: make([]*hrana.Error, len(b.Steps)), Index: hrana.Unset}
	for i := range b.Steps {
		holds, err := r.evalCondition(b.Steps[i].Condition, result, i, 0)
		if err != nil {
			return nil, err
		}
		if !holds {
			continue
		}
		if r.cursor != nil {
			r.cursor.step = i
		}
		done, err := r.execute(&b.Steps[i].Stmt)
		if errors.Is(err, errNeedsPrimary) {
			return nil, err
		}
		if err != nil {
			result.Errors[i] = r.clientError(err)
			r.cursor.write(hrana.StepError(i, result.Errors[i]))
			continue
		}
		result.Results[i] = done
		r.cursor.write(hrana.StepEnd(done))
	}
	return result, nil
}

// maxDepth limits the nesting of batch conditions.
const maxDepth = 100

// evalCondition evaluates the condition c of a batch step against the results so far. The parameter before
// is that step's index; c may refer only to earlier steps.
func (r *request) evalCondition(c *hrana.Condition, results *hrana.BatchResult, before, depth int) (bool, error) {
	wrong := &hrana.Error{Code: hrana.BadRequest,
		Message: fmt.Sprintf("condition of step %d: it is not known, too deep, or about a later step", before)}
	if c == nil {
		return true, nil
	}
	if depth > maxDepth {
		return false, wrong
	}
	switch c.Type {
	case "ok", "error":
		if c.Step < 0 || c.Step >= before {
			return false, wrong
		}
		return c.Type == "ok" && results.Results[c.Step] != nil || c.Type == "error" && results.Errors[c.Step] != nil, nil
	case "not":
		if c.Cond == nil {
			return false, wrong
		}
		is, err := r.evalCondition(c.Cond, results, before, depth+1)
		return !is, err
	case "and", "or":
		for i := range c.Conds {
			is, err := r.evalCondition(&c.Conds[i], results, before, depth+1)
			if err != nil || is == (c.Type == "or") {
				return is, err
			}
		}
		return c.Type == "and", nil
	case "is_autocommit":
		return r.isAutocommit(), nil
	}
	return false, wrong
}

// sequence runs the statements of a script until one fails. It returns their results if q.WantRows is set.
func (r *request) sequence(q *hrana.Request) (any, error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	all := new(hrana.BatchResult)
	if done, err := r.checkLost(sql); done || err != nil {
		return all, err
	}
	text, err := textOf(sql)
	if err != nil {
		return nil, err
	}
	for len(text) > 1 {
		result, length, err := r.runNext(text, q.WantRows)
		if err != nil && (errors.Is(err, errNeedsPrimary) || !q.WantRows) {
			return nil, err
		}
		if result != nil || err != nil {
			all.Results, all.Errors = append(all.Results, result), append(all.Errors, nil)
		}
		if err != nil {
			all.Errors[len(all.Errors)-1] = r.clientError(err)
			return all, nil
		}
		text = text[length:]
	}
	if !q.WantRows {
		return nil, nil
	}
	return all, nil
}

// runNext runs the first statement in text, if any, and returns the number of bytes consumed.
func (r *request) runNext(text []byte, want bool) (_ *hrana.StmtResult, length int, err error) {
	if err := r.connect(true); err != nil {
		return nil, 0, err
	}
	s, length, err := r.conn.prepare(text)
	if err != nil {
		return nil, 0, r.prepareError(err)
	}
	defer s.finalize()
	if s.s == nil { // The text holds only white space or a comment.
		return nil, cmp.Or(length, len(text)-1), nil
	}
	if r.needsPrimary(s) {
		return nil, 0, errNeedsPrimary
	}
	if err := s.bind(new(hrana.Stmt)); err != nil {
		return nil, 0, &sqliteError{code: codeError, message: err.Error()}
	}
	result, err := r.run(s, want)
	return result, length, err
}

// describe returns a statement's parameters and columns without running it.
func (r *request) describe(q *hrana.Request) (*hrana.Description, error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	if err := r.connect(true); err != nil {
		return nil, err
	}
	s, err := r.conn.prepareSingle(sql)
	if err != nil {
		return nil, r.prepareError(err)
	}
	defer s.finalize()
	return &hrana.Description{Params: s.params(), Cols: s.cols(), IsExplain: s.isExplain(), IsReadonly: s.readonly()}, nil
}

// clientError converts err to the protocol error that is sent to the client.
func (r *request) clientError(err error) *hrana.Error {
	var (
		known  *hrana.Error
		sqlite *sqliteError
	)
	switch {
	case errors.Is(err, errTooLarge):
		return &hrana.Error{Code: hrana.ResponseTooLarge,
			Message: fmt.Sprintf("the rows take more than the %d bytes that an answer holds, and nothing was changed: ask for fewer, with LIMIT",
				maxResponse)}
	case errors.As(err, &known):
		return known
	case errors.As(err, &sqlite):
		text := "SQLite error: " + err.Error()
		if sqlite.is(codeBusy) && r.conn != nil && !r.conn.autocommit() {
			text += ": another writer came between: ROLLBACK, and begin again with BEGIN IMMEDIATE"
		}
		return &hrana.Error{Code: hrana.SQLiteCode(sqlite.code), Message: text}
	}
	return &hrana.Error{Code: "SQLITE_ERROR", Message: err.Error()}
}
