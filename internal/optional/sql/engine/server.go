package engine

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// Server runs pipelines, the lists of SQL requests that Hrana clients send. It is safe for concurrent use.
type Server struct {
	pool   pool
	budget budget

	running chan struct{} // semaphore that limits the read requests that are running
	waiting chan struct{} // semaphore that limits the read requests that are waiting to run
	// This semaphore provides extra slots for reads that must wait for memory. A read that gets a slot here
	// releases its slot in Server.running, so that small reads can proceed.
	large    chan struct{}
	cursors  chan struct{} // semaphore for streaming cursors
	dumps    chan struct{} // semaphore for dumps
	draining chan struct{} // closed by drain, so that no new write transaction can start

	mu sync.Mutex // guards the remaining fields
	// streams holds the clients' streams, the state that the server retains between their requests. It is keyed
	// by Baton.Stream. A stream is removed while a request uses it.
	streams map[string]*stream
	// The streaming map has a channel for each client session that is currently sending rows, keyed by the
	// session's stream ID. The channel is closed when the sending ends, which wakes that client's next request.
	streaming map[string]chan struct{}
	// textBytes is the total size of the SQL text that idle clients have saved on this server for reuse.
	textBytes int
	queues    map[string]*writeQueue // keyed by path; only for databases that have writers
	writers   int                    // write requests that are running or queued, across all databases
	active    int                    // requests in progress, which drain waits for before a switchover or shutdown
}

// NewServer returns a Server that has no client sessions yet.
func NewServer() *Server {
	return &Server{running: make(chan struct{}, maxRunning), waiting: make(chan struct{}, maxWaiting),
		large: make(chan struct{}, maxLarge), cursors: make(chan struct{}, maxCursors),
		dumps: make(chan struct{}, maxDumps), draining: make(chan struct{}),
		streams: map[string]*stream{}, streaming: map[string]chan struct{}{}, queues: map[string]*writeQueue{}}
}

// Outcome is the result of running a pipeline, the list of SQL requests in one client message.
type Outcome struct {
	Answer *hrana.Answer // nil if Streamed is set
	// Entries holds the JSON lines of a buffered cursor response, without the header line.
	Entries  []byte
	Streamed bool // the whole response was written to the [Cursor]
	Commits  int

	memory reservation
}

// Release returns the response's memory to the server's budget. Call it once the response has been sent.
func (o *Outcome) Release() { o.memory.release() }

// encode returns the body of a buffered response.
func (o *Outcome) encode(form hrana.Form) ([]byte, error) {
	if form == hrana.FormPipeline {
		return encodeAnswer(o.Answer, o.memory.used)
	}
	return form.Write(o.Answer, o.Entries)
}

// Execute runs a pipeline (a list of SQL requests). The rows argument is used only for a cursor request or a
// dump. Canceling ctx interrupts the pipeline. An error, such as errNeedsPrimary, errBusy or errTooLong, means
// that the pipeline had no effect.
func (s *Server) Execute(ctx context.Context, t worker.Task, p *hrana.Pipeline, rows Cursor) (*Outcome, error) {
	s.pool.setMemory(t.Limits.Memory)
	if t.Form == hrana.FormDump {
		if err := s.streamDump(ctx, t, rows); err != nil {
			return nil, err
		}
		return &Outcome{Streamed: true}, nil
	}
	out := &Outcome{memory: reservation{budget: &s.budget, limit: budgetFor(t)}}
	results := len(p.Requests)
	for i := range p.Requests {
		if b := p.Requests[i].Batch; b != nil {
			results += len(b.Steps)
		}
	}
	most := out.memory.limit / resultSize
	if results > most {
		return nil, fmt.Errorf("%w: %d, and at most %d fit in memory; split it, or raise --sql-memory", errTooLong, results, most)
	}
	spare := min(scriptResults(p), most-results)
	r := &request{server: s, ctx: ctx, task: t, memory: &out.memory, results: results + spare, spare: spare, bytesLeft: maxResponse}
	if err := r.serve(p, rows, out); err != nil {
		out.Release()
		return nil, err
	}
	out.Commits = r.commits
	return out, nil
}

// Run is like Execute, for a caller that does not send the response to a client. It releases the response's
// memory reservation immediately, and returns the response and the number of commits made.
func (s *Server) Run(ctx context.Context, t worker.Task, p *hrana.Pipeline) (_ *hrana.Answer, commits int, err error) {
	t.Form = hrana.FormPipeline
	out, err := s.Execute(ctx, t, p, nil)
	if err != nil {
		return nil, 0, err
	}
	out.Release()
	return out.Answer, out.Commits, nil
}

// serve runs a pipeline and stores the response in out.
func (r *request) serve(p *hrana.Pipeline, rows Cursor, out *Outcome) (err error) {
	s := r.server
	// Count the request as active before taking its session out of the server's map. Otherwise a shutdown could
	// see neither the request nor its open transaction, and fail to wait.
	s.addActive(1)
	defer r.finish()
	if r.stream, err = s.checkOut(r.ctx, p.Baton, r.task); err != nil {
		return err
	}
	r.oldTxn = r.inTransaction()
	// A client can save a statement for reuse with store_sql. A read-only client saves it on this node, so the
	// primary lacks it. Do not forward such a client's request to the primary.
	//
	// For a client with write permission, store_sql itself is normally forwarded, so the primary has the
	// statement.
	//
	// Temporary objects cannot move either.
	r.cannotMove = !r.write && len(r.texts) > 0 || r.temp && r.conn != nil
	if err := r.admit(p); err != nil {
		s.putBack(r.stream, r.task)
		return err
	}
	r.watch()
	if r.task.Form == hrana.FormCursor {
		r.cursor = new(cursor)
		if r.canStream(p) {
			out.Streamed = true
			return r.streamCursor(p, rows)
		}
	}
	before := *r.stream
	r.texts = maps.Clone(r.texts)
	answer := new(hrana.Answer)
	if answer.Results, err = r.do(p); err != nil {
		r.undo(before)
		return err
	}
	r.unwatch()
	// Close the stream of a canceled request. Its client will not receive the baton, the token needed to
	// continue the stream.
	r.closed = r.closed || r.ctx.Err() != nil
	answer.Baton = s.checkIn(r.stream, r.task)
	out.Answer, out.Entries = answer, r.cursor.entries()
	return nil
}

// admit blocks until the request may run, and reserves memory for its results. While a primary is draining for
// a switchover or shutdown, admit returns errNeedsPrimary unless the request continues a transaction.
func (r *request) admit(p *hrana.Pipeline) error {
	if err := r.schedule(p); err != nil {
		return err
	}
	if !r.reserve(r.results * resultSize) {
		return errBusy
	}
	if r.task.Primary && !r.oldTxn && r.server.isDraining() {
		return errNeedsPrimary
	}
	return nil
}

// The undo method prepares for a retry of the request. It releases the SQLite connection and restores the
// client's stream to the given earlier value. A stream is a client's state across requests.
//
// If the earlier stream held a connection, it cannot be restored, because the connection's transaction and
// temporary objects are gone. The retry then rebuilds the stream from the baton, the token that the client
// sends with each request.
func (r *request) undo(before stream) {
	r.disconnect()
	if before.conn == nil {
		r.server.putBack(&before, r.task)
	}
}

// finish stops counting the request as active. It releases the request's semaphore slot and its place in the
// queue of writers.
func (r *request) finish() {
	r.releaseSlot()
	s := r.server
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active--
	if r.queue != nil {
		s.writers--
		s.leaveQueueLocked(r.queue)
	}
}

func (s *Server) addActive(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active += n
}

func (s *Server) isDraining() bool {
	select {
	case <-s.draining:
		return true
	default:
		return false
	}
}

// drain prepares the server for a switchover or shutdown. From then on, the server no longer acts as primary
// for new work, but lets open transactions continue. drain blocks until all requests and transactions have
// ended, or ctx is canceled.
//
// Dumps are neither refused nor waited for. Nor does drain wait for a query that is streaming rows outside a
// transaction.
func (s *Server) drain(ctx context.Context) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		s.mu.Lock()
		if !s.isDraining() {
			close(s.draining)
		}
		done := s.active == 0 && s.oldestLocked((*stream).inTransaction) == nil
		s.mu.Unlock()
		if done {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Forget closes the connections to the database at path, or to every database if path is empty. Connections
// with a running request or an open transaction are closed when that ends.
func (s *Server) Forget(path string) {
	s.pool.forget(path)
	var held []stream
	s.mu.Lock()
	for _, st := range s.streams {
		if st.conn != nil && !st.inTransaction() && st.conn.discard.Load() {
			held = append(held, st.abandon("", ""))
		}
	}
	s.mu.Unlock()
	for i := range held {
		s.disconnect(&held[i])
	}
}
