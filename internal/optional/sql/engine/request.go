package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// request is one execution of a pipeline (a list of SQL requests). It embeds the client's stream, the state
// that lasts from one pipeline to the next.
type request struct {
	*stream
	server *Server
	ctx    context.Context
	task   worker.Task
	cursor *cursor // nil unless this is a cursor request

	slot      chan struct{} // the Server semaphore in which the request holds a slot, or nil
	queue     *writeQueue   // the write queue that the request has joined, or nil
	waited    time.Duration // how long the current statement has waited behind other writers
	stopWatch func()        // stops ctx from interrupting the connection; nil if no connection is being watched
	memory    *reservation
	bytesLeft int // bytes left before the response size limit
	results   int // number of results for which memory is reserved
	spare     int // how many of those results are for statements of scripts that have not run yet
	commits   int
	oldTxn    bool // a transaction that an earlier request started on this node is still open
	// cannotMove is set if the request cannot be repeated on another node, because it depends on this node's
	// state or is streaming its response.
	cannotMove bool
	// snapshot is an unfinished query that keeps a streamed batch in one read transaction, or nil.
	snapshot *stmt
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
	if r.mustForwardWrites() && (r.inTransaction() && !r.readOnlyTxn || len(r.texts) > 0 && !r.closed) {
		// This node is a follower, and the request would leave state here: an open transaction, or a statement
		// saved for reuse with store_sql. The client may need that state for a later write, so rerun the
		// request on the primary.
		return nil, errNeedsPrimary
	}
	return results, nil
}

// dispatch runs one request of a pipeline.
func (r *request) dispatch(q *hrana.Request) (*hrana.Response, error) {
	if r.closed {
		return nil, &hrana.Error{Code: hrana.BadRequest, Message: "the stream is already closed"}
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
		Message: fmt.Sprintf("request of type %.40q: the type is unknown, or a required field is missing", q.Type)}
}

// isAutocommit reports whether to tell the client that no transaction is open.
//
// If lsnode aborted the transaction, for example after a timeout, the result is false because the client must
// still end the transaction. If SQLite itself rolled the transaction back, the result is true.
func (r *request) isAutocommit() bool { return (r.lost == nil || r.rolledBack) && !r.inTransaction() }

// canMove reports whether the request can be aborted here and repeated from its start on the primary.
func (r *request) canMove() bool { return !r.cannotMove && !r.oldTxn && r.commits == 0 }

// mustForwardWrites reports whether a write statement should abort this request, so that the whole request is
// repeated on the primary. That requires three things: this node is a follower, the client has write
// permission, and the request is safe to repeat.
func (r *request) mustForwardWrites() bool { return !r.task.Primary && r.task.Write && r.canMove() }

// prepareError returns the error to report for a statement that could not be prepared. That is normally err.
// However, the statement may have failed because a follower's schema is out of date. A follower therefore
// returns errNeedsPrimary if the request can be repeated on the primary.
func (r *request) prepareError(err error) error {
	if r.task.Primary || !r.canMove() {
		return err
	}
	return errNeedsPrimary
}

// connect gives the client an SQLite connection if it has none. A new connection is writable only if the write
// argument is true, this node is primary, and the client has write permission. An existing connection with the
// wrong access mode is replaced, unless it holds a transaction or temporary objects.
func (r *request) connect(write bool) error {
	write = write && r.task.Primary && r.task.Write
	if r.conn != nil && r.conn.readonly == write && !r.needsConn() {
		r.disconnect()
	}
	if r.conn != nil {
		return nil
	}
	// Without its temporary objects, the client's SQL could silently use tables of the same names instead, or skip
	// a trigger. The error is permanent, because a client might otherwise just retry the statement.
	if r.temp {
		return r.prepareError(errTempLost)
	}
	arrival := r.task.Arrival
	// A writer may have been queued for a long time, so check again whether the database files were replaced.
	if write {
		arrival = 0
	}
	c, err := r.server.pool.get(r.path, write, r.tempOpen, arrival)
	if err != nil {
		return r.prepareError(err)
	}
	if err := c.restore(r.session); err != nil {
		r.server.pool.put(c)
		return r.prepareError(err)
	}
	r.conn = c
	r.watch()
	return nil
}

// watch arranges for the running statement to be interrupted if the request is canceled.
func (r *request) watch() {
	if r.conn != nil {
		r.stopWatch = r.conn.watch(r.ctx)
	}
}

func (r *request) unwatch() {
	if r.stopWatch != nil {
		r.stopWatch()
		r.stopWatch = nil
	}
}

// disconnect returns the client's connection to the pool, rolling back any open transaction.
func (r *request) disconnect() {
	r.unwatch()
	r.releaseSnapshot()
	r.server.disconnect(r.stream)
	r.oldTxn = false
}

// charge counts n more bytes of the response against the server's memory and, unless the response is streamed,
// against its size limit.
func (r *request) charge(n int) error {
	limited := !r.cursor.streaming()
	if limited && n > max(r.bytesLeft, 0) {
		return errTooLarge
	}
	if !r.reserve(n) {
		return errNoMemory
	}
	if limited {
		r.bytesLeft -= n
	}
	return nil
}

// addResult charges the result of one statement of a script, unless the estimate of [scriptResults] covers it. All
// other results are charged before the request runs.
func (r *request) addResult() error {
	if r.spare > 0 {
		r.spare--
		return nil
	}
	if r.results++; r.results > r.memory.limit/resultSize {
		return &hrana.Error{Code: hrana.ResponseTooLarge,
			Message: "the script has too many statements, and this one was not run; split it, or raise --sql-memory"}
	}
	if !r.reserve(resultSize) {
		return errNoMemory
	}
	return nil
}

// reserve reserves n bytes of the server's memory, and reports whether they became available in time.
func (r *request) reserve(n int) bool {
	if r.memory.add(n) {
		return true
	}
	// This request must wait for memory. Move it to the separate semaphore for large reads, if that semaphore
	// has room. This frees a regular slot, so that a small read can run meanwhile.
	if r.slot == r.server.running {
		r.trySlot(r.server.large)
	}
	wait := memoryWait
	// While this request waits for memory, it blocks the database's other writers. Cap the wait at the idle
	// timeout of a write transaction.
	if r.turn != nil {
		wait = min(wait, timeoutsFor(r.task, true, true).idle)
	}
	return r.memory.await(r.ctx, n, wait)
}

// text returns a request's SQL, given either inline or as the ID of a stored text.
func (r *request) text(sql *string, id *int32) (string, error) {
	switch {
	case sql != nil && id == nil:
		return *sql, nil
	case id == nil || sql != nil:
		return "", &hrana.Error{Code: hrana.BadRequest, Message: "expected either sql or sql_id"}
	}
	stored, ok := r.texts[*id]
	if !ok {
		return "", &hrana.Error{Code: hrana.SQLNotStored,
			Message: fmt.Sprintf("no SQL is stored as sql_id %d, or the stream has expired or moved to another node; "+
				"store it again", *id)}
	}
	return stored, nil
}

// store saves an SQL text, so that the client's later requests can refer to it by ID.
func (r *request) store(q *hrana.Request) error {
	if q.SQL == nil || q.SQLID == nil {
		return &hrana.Error{Code: hrana.BadRequest, Message: "expected sql and sql_id"}
	}
	if _, used := r.texts[*q.SQLID]; used {
		return &hrana.Error{Code: hrana.BadRequest,
			Message: fmt.Sprintf("sql_id %d is already in use; send close_sql first, or use another ID", *q.SQLID)}
	}
	if len(r.texts) >= maxTexts || len(*q.SQL) > maxText {
		return &hrana.Error{Code: hrana.BadRequest,
			Message: fmt.Sprintf("a stream can store %d texts of %d bytes each; send the SQL with the statement instead",
				maxTexts, maxText)}
	}
	if r.texts == nil {
		r.texts = map[int32]string{}
	}
	r.texts[*q.SQLID] = strings.Clone(*q.SQL) // Copy the text, because it may point into a large request body.
	return nil
}

// describe returns a statement's parameters and columns without running it.
func (r *request) describe(q *hrana.Request) (*hrana.Description, error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	r.yieldTurn()
	if err := r.connect(true); err != nil {
		return nil, err
	}
	s, err := r.conn.prepareSingle(sql)
	if err != nil {
		return nil, r.prepareError(err)
	}
	defer s.finalize()
	d := &hrana.Description{Params: s.params(), Cols: s.cols, IsExplain: s.explain, IsReadonly: s.readonly}
	// The parameter names are part of the SQL text, so its length serves as an upper bound on their total size.
	return d, r.charge(colsSize(s.cols) + len(d.Params)*len(`{"name":null},`) + escapedLen(sql))
}
