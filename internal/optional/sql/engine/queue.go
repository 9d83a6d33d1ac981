package engine

import (
	"context"
	"iter"
	"time"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// writeQueue orders the writers of one database. They take turns in order of arrival, so they do not compete by
// polling for SQLite's lock. A waiting writer does not count against the limit on concurrent reads.
type writeQueue struct {
	path string
	// turn is a lock for the right to write next. It holds a value while a client has that right.
	turn chan struct{}
	// users counts the references to the queue: one for each request that has joined it, and one for the client
	// that currently may write. It is guarded by Server.mu.
	users int
}

// startsAsWriter reports whether a request should join the write queue immediately, instead of starting as a
// read. It should if its statements contain a write before any query, judging by keywords. The result is false
// on a follower, or if the client lacks write permission.
func (r *request) startsAsWriter(p *hrana.Pipeline) bool {
	if !r.task.Primary || !r.task.Write {
		return false
	}
	for sql := range statements(p) {
		kind := sqltext.Classify(sql)
		if kind.Writes() {
			return true
		}
		if kind == sqltext.Query {
			break
		}
	}
	return false
}

// schedule blocks until the request may start. It returns errBusy if too many requests are waiting, or if the
// request is canceled while it waits.
func (r *request) schedule(p *hrana.Pipeline) error {
	s := r.server
	switch {
	case r.inTransaction(): // Never delay an open transaction: the running requests may be waiting for it to end.
		return nil
	case r.startsAsWriter(p):
		if !r.joinQueue() {
			return errBusy
		}
		return nil
	case r.trySlot(s.running):
		return nil
	}
	select {
	case s.waiting <- struct{}{}:
		defer func() { <-s.waiting }()
	default:
		return errBusy
	}
	select {
	case s.running <- struct{}{}:
		r.slot = s.running
		return nil
	case <-r.ctx.Done():
		return errBusy
	}
}

// trySlot takes a slot of semaphore without blocking, and reports whether it succeeded. A request counts
// against only one concurrency limit at a time, so on success trySlot releases any slot held in another
// semaphore.
func (r *request) trySlot(semaphore chan struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		r.releaseSlot()
		r.slot = semaphore
		return true
	default:
		return false
	}
}

func (r *request) releaseSlot() {
	if r.slot != nil {
		<-r.slot
		r.slot = nil
	}
}

// joinQueue adds the request to its database's queue of writers. The request then no longer counts toward the
// limit on concurrent reads.
//
// joinQueue returns false if too many writers are queued. A request that continues a transaction is always
// admitted.
func (r *request) joinQueue() bool {
	if r.queue != nil {
		return true
	}
	s := r.server
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[r.path]
	if !r.oldTxn && (s.writers >= maxWriters || q != nil && q.users >= maxWaiting) {
		return false
	}
	if q == nil {
		q = &writeQueue{path: r.path, turn: make(chan struct{}, 1)}
		s.queues[r.path] = q
	}
	q.users++
	s.writers++
	r.queue = q
	r.releaseSlot()
	return true
}

func (s *Server) leaveQueueLocked(q *writeQueue) {
	if q.users--; q.users == 0 {
		delete(s.queues, q.path)
	}
}

// awaitTurn blocks until it is this client's turn to write to the database, for at most the busy timeout. A
// switchover or shutdown may start during the wait. In that case awaitTurn returns errNeedsPrimary, provided
// that the request can be repeated on the next primary.
func (r *request) awaitTurn() error {
	if r.turn != nil {
		return nil
	}
	if !r.joinQueue() {
		return &hrana.Error{Code: hrana.Busy, Message: "too many requests are waiting to write, and nothing was changed; retry"}
	}
	select {
	case r.queue.turn <- struct{}{}:
	default:
		if err := r.waitInQueue(); err != nil {
			return err
		}
	}
	r.server.mu.Lock()
	defer r.server.mu.Unlock()
	r.turn = r.queue
	r.turn.users++
	return nil
}

func (r *request) waitInQueue() error {
	chosen := r.settings
	if r.conn != nil {
		chosen = r.conn.settings
	}
	var draining <-chan struct{}
	if r.canMove() {
		draining = r.server.draining
	}
	start := time.Now()
	// A client can set a very long busy timeout, so cap the wait for other writers. The cap is the longer of
	// two durations: the default busy timeout and the time limit of a write transaction.
	ctx, cancel := context.WithTimeout(r.ctx, min(chosen.busyTimeout(), max(defaultBusyTimeout, timeoutsFor(r.task, true, true).total)))
	defer cancel()
	select {
	case r.queue.turn <- struct{}{}:
		r.waited = time.Since(start)
		return nil
	case <-draining:
		return errNeedsPrimary
	case <-ctx.Done():
		return errLocked
	}
}

// yieldTurn lets the next queued writer proceed, unless this client still holds SQLite's write lock.
func (r *request) yieldTurn() {
	if r.conn == nil || !r.conn.writing() {
		r.server.releaseTurn(r.stream)
	}
}

func (s *Server) releaseTurn(st *stream) {
	if st.turn == nil {
		return
	}
	<-st.turn.turn
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaveQueueLocked(st.turn)
	st.turn = nil
}

// statements yields the SQL texts that a pipeline sends, in order.
func statements(p *hrana.Pipeline) iter.Seq[string] {
	return func(yield func(string) bool) {
		text := func(sql *string) bool { return sql == nil || yield(*sql) }
		for i := range p.Requests {
			q := &p.Requests[i]
			if !text(q.SQL) || q.Stmt != nil && !text(q.Stmt.SQL) {
				return
			}
			if q.Batch == nil {
				continue
			}
			for j := range q.Batch.Steps {
				if !text(q.Batch.Steps[j].Stmt.SQL) {
					return
				}
			}
		}
	}
}
