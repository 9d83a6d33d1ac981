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

// Server runs pipelines. It is safe for concurrent use.
type Server struct {
	running chan struct{} // one token for each request that runs
	waiting chan struct{} // and for each that waits for one
	cursors chan struct{} // and for each that goes on for as long as its client reads

	mu      sync.Mutex
	streams map[string]*stream // that no request uses, by the random part of their baton; guarded by mu
	active  int                // requests that run or are about to; guarded by mu
	ending  bool               // the primary's writes and transactions are to begin elsewhere; guarded by mu
}

// NewServer returns one.
func NewServer() *Server {
	return &Server{running: make(chan struct{}, atOnce), waiting: make(chan struct{}, mayWait),
		cursors: make(chan struct{}, maxCursors), streams: map[string]*stream{}}
}

// ServeHTTP implements [http.Handler]: POST /run answers a pipeline, and POST /end returns once no
// transaction is open, and lets none begin.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/end" {
		s.end(r.Context())
		return
	}
	p := new(hrana.Pipeline)
	if err := json.NewDecoder(r.Body).Decode(p); err != nil { // the node has bounded it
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
	C.sqlite3_hard_heap_limit64(C.int64_t(t.Limits.Memory)) // for all requests together
	if t.Form == hrana.FormCursor {
		done, err = s.rows(r.Context(), w, t, p)
	}
	if !done && err == nil {
		body, commits, err = s.whole(r.Context(), t, p)
	}
	switch {
	case done:
		return
	case errors.Is(err, errElsewhere):
		w.WriteHeader(worker.Elsewhere)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set(worker.Commits, strconv.Itoa(commits))
	_, _ = w.Write(body) // the node may have gone
}

// Run answers a pipeline, and says how many commits that has made. After an error nothing was done.
func (s *Server) Run(ctx context.Context, t worker.Task, p *hrana.Pipeline) (_ *hrana.Answer, commits int, err error) {
	return s.run(ctx, t, p, nil)
}

// run is Run for a pipeline, or for a cursor, which gets the rows.
func (s *Server) run(ctx context.Context, t worker.Task, p *hrana.Pipeline,
	c *cursor) (_ *hrana.Answer, commits int, err error) {
	st := s.take(p.Baton, t)
	held := st.conn != nil
	if !held { // who has a transaction open doesn't wait for those who wait for its end
		if err := s.enter(ctx); err != nil {
			return nil, 0, err
		}
		defer func() { <-s.running }()
	}
	if !s.begin(held || !t.Primary) {
		return nil, 0, errElsewhere
	}
	defer s.done()
	r := &request{stream: st, ctx: ctx, task: t, held: held, room: maxAnswer, before: st.committed(), cursor: c}
	results, err := r.do(p)
	if err != nil || ctx.Err() != nil { // nobody goes on with it here
		st.closed = true
	}
	next := s.give(st, t)
	return &hrana.Answer{Baton: next, Results: results}, st.committed() - r.before, err
}

// begin tells whether a request may begin, which may be the end of one that has.
func (s *Server) begin(still bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending && !still {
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

// end lets no transaction begin on the primary any more, and returns once none is open, or ctx ends.
func (s *Server) end(ctx context.Context) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		s.mu.Lock()
		s.ending = true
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

// openLocked returns how many transactions are open between two requests.
func (s *Server) openLocked() (n int) {
	for _, st := range s.streams {
		if st.conn != nil {
			n++
		}
	}
	return n
}

// errBusy refuses what would be too much at once.
var errBusy = fmt.Errorf("%d requests run and %d wait already, or %d cursors are read, and nothing of this one was done: try again",
	atOnce, mayWait, maxCursors)

// enter waits until a request may run.
func (s *Server) enter(ctx context.Context) error {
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

// take returns the stream of a baton, which nobody else has until [Server.give]. One that is not known
// goes on as well as it can.
func (s *Server) take(text string, t worker.Task) *stream {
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
		fresh.lose(hrana.TransactionLost, "the transaction was lost with the node that had it, and nothing of it was done, "+
			"unless you have sent a COMMIT before and got no answer: send ROLLBACK, and do all of it again")
	}
	return fresh
}

// give keeps a stream for its next request, and returns the baton that this has to bring; nil: it is
// closed.
func (s *Server) give(st *stream, t worker.Task) *string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.conn != nil && !st.conn.autocommit() && !st.closed && s.openLocked() >= maxOpen {
		st.disconnect()
		st.lose(hrana.TransactionLost,
			fmt.Sprintf("%d transactions are open already, and this one was rolled back: send ROLLBACK, and do all of it again",
				maxOpen))
	}
	live := streamsLive
	open := st.conn != nil && !st.conn.autocommit() && !st.closed
	if open {
		limit := limitOf(t, true, st.conn.writing())
		live = min(limit.silent, time.Until(st.begun.Add(limit.all)))
	} else {
		st.reads = false
		st.disconnect()
	}
	if st.closed {
		return nil
	}
	noKeys := open && !st.conn.keys() || !open && st.baton.NoKeys
	if !open && (st.lost == nil && st.rowID == 0 && len(st.texts) == 0 || len(s.streams) >= maxStreams) {
		text := hrana.NewBaton("", st.lost != nil, noKeys).String() // it says all that there is to know, on any node
		return &text
	}
	st.baton = hrana.NewBaton(t.Node, open || st.lost != nil, noKeys)
	s.streams[st.baton.Stream] = st
	st.expiry = time.AfterFunc(live, func() { s.expire(st, live) })
	text := st.baton.String()
	return &text
}

// expire ends the transaction of a stream that was silent for too long, or drops one that has none.
func (s *Server) expire(st *stream, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[st.baton.Stream] != st {
		return // it is in use
	}
	if st.conn == nil {
		delete(s.streams, st.baton.Stream)
		return
	}
	st.disconnect()
	st.lose(hrana.TransactionTimeout,
		fmt.Sprintf("the transaction was rolled back, since nothing came for %s or it took too long: "+
			"nothing of it was done: send ROLLBACK, and do all of it again", after.Round(time.Millisecond)))
	st.expiry = time.AfterFunc(streamsLive, func() { s.expire(st, streamsLive) })
}
