package engine

// #include "sqlite.h"
import "C"

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Server runs pipelines, the lists of SQL requests that Hrana clients send. It is safe for concurrent use.
type Server struct {
	running chan struct{} // semaphore for running requests
	waiting chan struct{} // semaphore for requests waiting to run
	cursors chan struct{} // semaphore for streaming cursors

	mu       sync.Mutex
	streams  map[string]*stream // Streams that no request is using, keyed by Baton.Stream; guarded by mu.
	active   int                // number of requests being executed; guarded by mu
	draining bool               // Set by drain, so that no new write transaction can start; guarded by mu.
}

// NewServer returns a Server with no streams.
func NewServer() *Server {
	return &Server{running: make(chan struct{}, maxRunning), waiting: make(chan struct{}, maxWaiting),
		cursors: make(chan struct{}, maxCursors), streams: map[string]*stream{}}
}

// ServeHTTP implements [http.Handler]. POST /run executes a pipeline. POST /end stops new transactions on
// the primary, and responds once no request is active and no transaction is open.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/end" {
		s.drain(r.Context())
		return
	}
	p := new(hrana.Pipeline)
	if err := json.NewDecoder(r.Body).Decode(p); err != nil { // the node has already limited the body's size
		http.Error(w, fmt.Sprintf("read request: %v", err), http.StatusBadRequest)
		return
	}
	var (
		t       = worker.TaskOf(r.URL.Query())
		done    bool
		body    []byte
		commits int
		err     error
	)
	// The heap limit applies to the whole process, so all requests share it.
	C.sqlite3_hard_heap_limit64(C.int64_t(t.Limits.Memory))
	if t.Form == hrana.FormCursor {
		done, err = s.streamCursor(r.Context(), w, t, p)
	}
	if t.Form == hrana.FormDump {
		err = s.streamDump(r.Context(), w, t)
		done = err == nil
	}
	if !done && err == nil {
		body, commits, err = s.runBuffered(r.Context(), t, p)
	}
	switch {
	case done:
		return
	case errors.Is(err, errNeedsPrimary):
		w.WriteHeader(worker.StatusNeedsPrimary)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set(worker.HeaderCommits, strconv.Itoa(commits))
	_, _ = w.Write(body) // fails only if the node has disconnected
}

// Run executes a pipeline and returns its response and the number of commits it made. An error means that
// the pipeline had no effect.
func (s *Server) Run(ctx context.Context, t worker.Task, p *hrana.Pipeline) (_ *hrana.Answer, commits int, err error) {
	return s.run(ctx, t, p, nil)
}

// run executes a pipeline and returns its response and the number of commits it made. If c is not nil, rows
// are written to c instead of to the response.
func (s *Server) run(ctx context.Context, t worker.Task, p *hrana.Pipeline,
	c *cursor) (_ *hrana.Answer, commits int, err error) {
	st := s.checkOut(p.Baton, t)
	held := st.conn != nil
	// A request in an open transaction skips the queue, because the running requests may be waiting for that
	// transaction's lock.
	if !held {
		if err := s.acquireSlot(ctx); err != nil {
			return nil, 0, err
		}
		defer func() { <-s.running }()
	}
	if !s.admit(held || !t.Primary) {
		return nil, 0, errNeedsPrimary
	}
	defer s.done()
	r := &request{stream: st, ctx: ctx, task: t, txnWasOpen: held, bytesLeft: maxResponse, commitsBefore: st.committed(), cursor: c}
	results, err := r.do(p)
	if err != nil || ctx.Err() != nil { // The request failed or was canceled, so close its Hrana stream.
		st.closed = true
	}
	next := s.checkIn(st, t)
	return &hrana.Answer{Baton: next, Results: results}, st.committed() - r.commitsBefore, err
}

// admit reports whether a request may run and, if so, counts it as active. While the server is draining, it
// admits only exempt requests: those in an open transaction and those that do not run as the primary.
func (s *Server) admit(exempt bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining && !exempt {
		return false
	}
	s.active++
	return true
}

func (s *Server) done() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active--
}

// drain makes the server refuse requests that would run as the primary, except those that continue an open
// transaction. It blocks until no request is active and no transaction is open, or until ctx is canceled.
func (s *Server) drain(ctx context.Context) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		s.mu.Lock()
		s.draining = true
		open := s.active + s.openLocked()
		s.mu.Unlock()
		if open == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// openLocked returns the number of transactions that are open between requests.
func (s *Server) openLocked() (n int) {
	for _, st := range s.streams {
		if st.conn != nil {
			n++
		}
	}
	return n
}

// errBusy rejects a request that exceeds the concurrency limits.
var errBusy = fmt.Errorf("%d requests run and %d wait already, or %d cursors are read, and nothing of this one was done: try again",
	maxRunning, maxWaiting, maxCursors)

// acquireSlot blocks until the request may run. It returns errBusy if the queue is full or ctx is canceled.
func (s *Server) acquireSlot(ctx context.Context) error {
	select {
	case s.waiting <- struct{}{}:
		defer func() { <-s.waiting }()
	default:
		return errBusy
	}
	select {
	case s.running <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errBusy
	}
}

// checkOut returns the stream that a client's baton (stream handle) refers to. The caller has exclusive use
// of the stream until [Server.checkIn]. An empty or unknown baton gets a new stream, which takes its
// foreign key setting from the baton. If an unknown baton says that a transaction was open, the new stream
// reports that transaction as lost.
func (s *Server) checkOut(text string, t worker.Task) *stream {
	fresh := &stream{path: t.Path, write: t.Write}
	if text == "" {
		return fresh
	}
	baton := hrana.ParseBaton(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.streams[baton.Stream]; known != nil && known.path == t.Path && known.write == t.Write {
		delete(s.streams, baton.Stream)
		known.expiry.Stop()
		return known
	}
	fresh.baton.NoKeys = baton.NoKeys
	if baton.Transaction {
		fresh.markLost(hrana.TransactionLost, "the transaction was lost with the node that had it, and nothing of it was done, "+
			"unless you have sent a COMMIT before and got no answer: send ROLLBACK, and do all of it again")
	}
	return fresh
}

// checkIn ends a request's use of st and returns the baton for the next request, or nil if the stream is
// closed. It closes the SQLite connection unless a transaction is open. If maxOpen other transactions are
// already open, it rolls this one back.
//
// A stream with an open transaction is retained, with an expiry timer. So is one with other state that the
// baton cannot carry, unless maxStreams streams are retained already.
func (s *Server) checkIn(st *stream, t worker.Task) *string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.conn != nil && !st.conn.autocommit() && !st.closed && s.openLocked() >= maxOpen {
		st.disconnect()
		st.markLost(hrana.TransactionLost,
			fmt.Sprintf("%d transactions are open already, and this one was rolled back: send ROLLBACK, and do all of it again",
				maxOpen))
	}
	live := streamTTL
	open := st.conn != nil && !st.conn.autocommit() && !st.closed
	if open {
		limit := timeoutsFor(t, true, st.conn.writing())
		live = min(limit.idle, time.Until(st.begun.Add(limit.total)))
	} else {
		st.readOnlyTxn = false
		st.disconnect()
	}
	if st.closed {
		return nil
	}
	noKeys := open && !st.conn.keys() || !open && st.baton.NoKeys
	if !open && (st.lost == nil && st.rowID == 0 && len(st.texts) == 0 || len(s.streams) >= maxStreams) {
		// The server keeps no state for this stream, so return a baton without a node ID. Any node can continue it.
		text := hrana.NewBaton("", st.lost != nil, noKeys).String()
		return &text
	}
	st.baton = hrana.NewBaton(t.Node, open || st.lost != nil, noKeys)
	s.streams[st.baton.Stream] = st
	st.expiry = time.AfterFunc(live, func() { s.expire(st, live) })
	text := st.baton.String()
	return &text
}

// expire runs when a stream's timer fires. It rolls back the stream's transaction, or forgets the stream if
// it has none.
func (s *Server) expire(st *stream, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[st.baton.Stream] != st {
		return // A request has used the stream since the timer was set, so this timer is obsolete.
	}
	if st.conn == nil {
		delete(s.streams, st.baton.Stream)
		return
	}
	st.disconnect()
	st.markLost(hrana.TransactionTimeout,
		fmt.Sprintf("the transaction was rolled back, since nothing came for %s or it took too long: "+
			"nothing of it was done: send ROLLBACK, and do all of it again", after.Round(time.Millisecond)))
	st.expiry = time.AfterFunc(streamTTL, func() { s.expire(st, streamTTL) })
}
