package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// stream is the state of one client across its requests, like a connection. Only the request that checked it
// out of the [Server] may use it.
type stream struct {
	session        // Its counters and settings may be stale while conn is set; save copies them from conn.
	path    string // path of the database file
	write   bool   // the client has write permission
	texts   map[int32]string
	closed  bool

	conn  *conn       // non-nil during a request, and between requests if needsConn is true
	turn  *writeQueue // the write queue in which it is this stream's turn to write, or nil
	begun time.Time   // when the transaction started or acquired the write lock

	// lost is the error that explains why the transaction was aborted, or nil. Until the client acknowledges
	// the loss, usually with ROLLBACK, the stream rejects statements. They would otherwise be committed one by
	// one.
	lost *hrana.Error
	// rolledBack says that SQLite itself aborted the transaction. As on a local connection, the client may then
	// also run queries and BEGIN a new transaction.
	rolledBack bool

	// The remaining fields describe a stream that the server retains between requests.
	id        string      // the key in Server.streams, from the baton
	expiry    *time.Timer // fires when the stream has been idle too long
	idleSince time.Time
	textBytes int
}

func (st *stream) inTransaction() bool { return st.conn != nil && !st.conn.autocommit() }

// needsConn reports whether the stream has state that exists only in its connection.
func (st *stream) needsConn() bool { return st.inTransaction() || st.conn != nil && st.conn.hasTemp() }

// markLost records that the stream's transaction was aborted.
func (st *stream) markLost(code, why string) {
	st.lost, st.rolledBack = &hrana.Error{Code: code, Message: why}, false
}

// save copies the counters and settings from the stream's connection, if any.
func (st *stream) save() {
	if st.conn != nil {
		st.counters, st.settings = st.conn.save()
	}
}

// disconnect returns a stream's connection to the pool, rolling back any open transaction, and then lets the
// next writer proceed. In this order the next writer gets the same connection, whose page cache is current.
func (s *Server) disconnect(st *stream) {
	if st.conn != nil {
		st.save()
		s.pool.put(st.conn)
		st.conn = nil
	}
	s.releaseTurn(st)
}

// checkOut returns the stream that a client's baton (stream handle) refers to. The caller has exclusive use
// of the stream until [Server.checkIn] or [Server.putBack]. An empty or unknown baton gets a new stream with the
// session that the baton carries. If an unknown baton says that a transaction was open, the new stream reports
// that transaction as lost.
//
// If a cursor is still using the stream, checkOut waits for it to end. It returns errBusy if that takes too long.
func (s *Server) checkOut(ctx context.Context, text string, t worker.Task) (*stream, error) {
	if text == "" {
		return &stream{path: t.Path, write: t.Write}, nil
	}
	baton := hrana.ParseBaton(text)
	st, inUse := s.take(baton.Stream, t)
	if inUse != nil {
		select {
		case <-inUse:
			st, inUse = s.take(baton.Stream, t)
		case <-time.After(defaultBusyTimeout):
		case <-ctx.Done():
		}
	}
	switch {
	case inUse != nil:
		return nil, errBusy
	case st == nil:
		st = &stream{session: sessionOf(baton), path: t.Path, write: t.Write}
		if baton.Transaction {
			st.markLost(hrana.TransactionLost, "the transaction was lost with the node that held it, and had no effect "+
				"unless an earlier COMMIT got no response; send ROLLBACK, and retry the whole transaction")
		}
	case st.conn != nil && !st.inTransaction() && (st.conn.discard.Load() || st.conn.files != statFiles(st.path)):
		s.disconnect(st) // The file was replaced or forgotten, so drop the connection and its temporary objects.
	}
	return st, nil
}

// take removes a retained stream from the server and returns it, or nil if none matches id and t. If a cursor
// is using the stream, take also returns a channel that is closed when the cursor ends.
func (s *Server) take(id string, t worker.Task) (_ *stream, inUse <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.streams[id]
	if st == nil || st.path != t.Path || st.write != t.Write {
		return nil, s.streaming[id]
	}
	s.removeLocked(st)
	return st, nil
}

func (s *Server) removeLocked(st *stream) {
	delete(s.streams, st.id)
	s.textBytes -= st.textBytes
	st.expiry.Stop()
}

// checkIn ends a request's use of st and returns the baton for the next request, or nil if the stream is
// closed. The server retains the stream only if it has state that the baton cannot carry.
func (s *Server) checkIn(st *stream, t worker.Task) *string {
	s.settle(st)
	if st.closed {
		return nil
	}
	retain := st.conn != nil || st.lost != nil || len(st.texts) > 0
	// A baton that names a node routes the next request to that node. Name this node if it retains the stream,
	// or if the client has changed rows, so that the client reads its own writes.
	node := ""
	if retain || st.rowID != 0 || st.total != 0 {
		node = t.Node
	}
	baton := st.baton(node, st.inTransaction() || st.lost != nil)
	if retain {
		st.id = baton.Stream
		s.retain(st, t)
	}
	text := baton.String()
	return &text
}

// putBack ends a request's use of st without changing the stream's baton.
func (s *Server) putBack(st *stream, t worker.Task) {
	s.settle(st)
	if st.id != "" {
		s.retain(st, t)
	}
}

// settle releases the connection and the turn to write, unless the stream needs them between requests.
func (s *Server) settle(st *stream) {
	if st.closed || !st.needsConn() {
		s.disconnect(st)
		return
	}
	st.save()
	if !st.conn.writing() {
		s.releaseTurn(st)
	}
}

// retain stores st until its next request or its timeout, and evicts other streams to stay within the limits.
func (s *Server) retain(st *stream, t worker.Task) {
	live := streamTTL
	if st.inTransaction() {
		limit := timeoutsFor(t, true, st.conn.writing())
		live = min(limit.idle, time.Until(st.begun.Add(limit.total)))
	}
	st.textBytes = 0
	for _, text := range st.texts {
		st.textBytes += len(text)
	}
	s.mu.Lock()
	s.storeLocked(st, live)
	var evicted stream
	if victim := s.excessConnLocked(st); victim != nil {
		evicted = victim.abandon(hrana.TransactionLost, fmt.Sprintf("the transaction was rolled back because more than %d "+
			"were open on this node; send ROLLBACK, and retry the whole transaction", maxOpen))
	}
	for len(s.streams) > maxStreams || s.textBytes > budgetFor(t) {
		victim := s.oldestLocked(func(other *stream) bool { return other.conn == nil })
		if victim == nil {
			break
		}
		s.removeLocked(victim)
	}
	s.mu.Unlock()
	s.disconnect(&evicted)
}

func (s *Server) storeLocked(st *stream, live time.Duration) {
	id, since := st.id, time.Now()
	s.streams[id], st.idleSince = st, since
	s.textBytes += st.textBytes
	st.expiry = time.AfterFunc(live, func() { s.expire(id, since, live) })
}

// excessConnLocked returns the stream that must give up its connection if retaining added has taken their
// number above maxOpen, and nil otherwise. It chooses the stream that has been idle longest, preferring
// read-only connections. Streams with the write lock are exempt: there is at most one per database, and their
// timeout is short.
func (s *Server) excessConnLocked(added *stream) *stream {
	counts := func(st *stream) bool { return st.conn != nil && !st.conn.writing() }
	if !counts(added) || len(s.streams) <= maxOpen {
		return nil
	}
	n := 0
	for _, st := range s.streams {
		if counts(st) {
			n++
		}
	}
	if n <= maxOpen {
		return nil
	}
	if victim := s.oldestLocked(func(st *stream) bool { return counts(st) && st.conn.readonly }); victim != nil {
		return victim
	}
	return s.oldestLocked(counts)
}

// oldestLocked returns the matching stream that has been idle longest, or nil.
func (s *Server) oldestLocked(match func(*stream) bool) (oldest *stream) {
	for _, st := range s.streams {
		if match(st) && (oldest == nil || st.idleSince.Before(oldest.idleSince)) {
			oldest = st
		}
	}
	return oldest
}

// abandon marks a retained stream's transaction, if any, as lost. It moves the stream's connection and its
// turn in the write queue to the returned value. The caller passes that value to [Server.disconnect] after
// unlocking the server.
func (st *stream) abandon(code, why string) stream {
	if st.inTransaction() {
		st.markLost(code, why)
	}
	held := stream{conn: st.conn, turn: st.turn}
	st.conn, st.turn = nil, nil
	return held
}

// expire runs when a stream has been idle for too long. It rolls back the stream's transaction, or forgets the
// stream if it has none.
func (s *Server) expire(id string, since time.Time, after time.Duration) {
	s.mu.Lock()
	st := s.streams[id]
	if st == nil || !st.idleSince.Equal(since) {
		s.mu.Unlock()
		return // A request has used the stream since the timer was set.
	}
	s.removeLocked(st)
	open := st.inTransaction()
	held := st.abandon(hrana.TransactionTimeout, fmt.Sprintf("the transaction was rolled back because it was idle for %s "+
		"or took too long; send ROLLBACK, and retry the whole transaction", after.Round(time.Millisecond)))
	if open {
		s.storeLocked(st, streamTTL)
	}
	s.mu.Unlock()
	s.disconnect(&held)
}
