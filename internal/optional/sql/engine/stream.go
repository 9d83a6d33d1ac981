package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// stream is the state of one client across its requests, like a database connection. While a request has
// checked the stream out of the [Server], only that request may use it.
type stream struct {
	// session is the saved copy of the client's pragma settings, last rowid and change counts. While the client
	// holds a connection, the connection has the current values and this copy may be out of date.
	session
	path   string // path of the database file
	write  bool   // the client has write permission
	texts  map[int32]string
	closed bool

	// conn is the client's SQLite connection, or nil. A request gets one when it needs one. Between requests,
	// it is retained only for an open transaction or temporary objects.
	conn *conn
	// Writers of a database take turns through a queue. The turn field points to that queue while it is this
	// client's turn to write, and is nil otherwise.
	turn *writeQueue
	// A transaction has a maximum duration, which is measured from this time. The field is set when the
	// transaction starts, and is reset when the transaction first writes.
	begun time.Time

	// The lost field says why the client's transaction was aborted, or is nil.
	//
	// Further statements normally fail with this error until the client sends ROLLBACK. Otherwise, the
	// transaction's remaining statements would run in autocommit mode, and each would be committed on its own.
	lost *hrana.Error
	// rolledBack is set if SQLite itself aborted the transaction. As on a local connection, the client may then
	// run queries or BEGIN a new transaction without sending ROLLBACK first.
	rolledBack bool

	// The remaining fields are used when the server retains this client's state between requests.
	id        string      // the key in Server.streams; the client sends it back with its next request
	expiry    *time.Timer // fires when the stream has been idle too long
	idleSince time.Time
	textBytes int
}

func (st *stream) inTransaction() bool { return st.conn != nil && !st.conn.autocommit() }

// needsConn reports whether the stream has state that exists only in its connection.
func (st *stream) needsConn() bool { return st.inTransaction() || st.conn != nil && st.temp }

// markLost records that the stream's transaction was aborted.
func (st *stream) markLost(code, why string) {
	st.lost, st.rolledBack = &hrana.Error{Code: code, Message: why}, false
}

// save copies the client's last rowid, change counts and pragma settings from its SQLite connection into st. It
// does nothing if the client has no connection.
func (st *stream) save() {
	if st.conn != nil {
		st.counters, st.settings = st.conn.save()
		st.tempOpen = st.conn.tempOpen()
	}
}

// disconnect returns a client's connection to the pool, rolling back any open transaction. Only then does it
// wake the next queued writer, so that this writer can reuse the connection and its warm page cache.
func (s *Server) disconnect(st *stream) {
	if st.conn != nil {
		st.save()
		s.pool.put(st.conn)
		st.conn = nil
	}
	s.releaseTurn(st)
}

// checkOut returns the stream (a client's state across requests) that a baton refers to. A baton is the token
// from the client's previous response. The caller has exclusive use of the stream until it calls
// [Server.checkIn] or [Server.putBack].
//
// An unknown stream is rebuilt from the baton, with any open transaction marked as lost. A stream retains a writable
// connection only while the node is primary.
//
// If an earlier request of the same client is still sending rows, checkOut waits, and returns errBusy on
// timeout.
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
	case st.conn != nil && !st.conn.readonly && !t.Primary:
		// The node is handing over or has ended its term, and is about to kill this process. It would neither confirm
		// a commit nor report its outcome as unknown, so none may happen.
		if st.inTransaction() {
			st.markLost(hrana.TransactionLost, "the transaction was rolled back because its node is no longer the "+
				"primary; send ROLLBACK, and retry the whole transaction")
		}
		s.disconnect(st)
	case st.conn != nil && !st.inTransaction() && (st.conn.discard.Load() || st.conn.files != statFiles(st.path)):
		// The database files were replaced, or the connection is marked for closing, for example by
		// [Server.Forget]. Drop the connection. If it had temporary objects, the next statement reports their loss.
		s.disconnect(st)
	}
	return st, nil
}

// The take method removes a stream from the server's map and returns it. A stream is a client's state across
// requests. The result is nil if no stream has the given ID, or if the stream does not match t.Path and
// t.Write.
//
// If an earlier request on the stream is still sending rows, the returned channel signals when to retry.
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

// checkIn releases a stream, which is a client's state across requests, after a request. It returns a baton,
// the token with which the client resumes the stream. It returns nil if the stream is closed.
//
// The server stores the stream only if it has an SQLite connection, an aborted transaction or saved SQL text.
// Any other stream can be rebuilt from the baton.
func (s *Server) checkIn(st *stream, t worker.Task) *string {
	s.settle(st)
	if st.closed {
		return nil
	}
	retain := st.conn != nil || st.lost != nil || len(st.texts) > 0
	// Route the client's next request back to this node if the client's state (st) is stored here. Do the same
	// if the client has changed rows, because another node might have to wait for those changes.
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

// putBack releases a stream, which is a client's state across requests. Unlike [Server.checkIn], it issues no
// new baton, the token with which the client resumes the stream.
//
// Use putBack when the client must keep its current baton: the request was rejected or undone, or the baton was
// already sent ahead of the rows.
func (s *Server) putBack(st *stream, t worker.Task) {
	s.settle(st)
	if st.id != "" {
		s.retain(st, t)
	}
}

// The settle method frees the resources that a session does not need between requests:
//   - its SQLite connection, unless the session is still open and has a transaction or temporary objects
//   - its turn in the queue of writers, unless the session still holds SQLite's write lock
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

// retain stores a stream, which is a client's state across requests, until the next request or an idle timeout.
//
// If idle streams hold too many SQLite connections, one stream loses its connection, with any open transaction or
// temporary objects.
// If the stored streams exceed their count or size limit, the longest-idle ones without a connection are
// discarded.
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

// excessConnLocked picks the stream of an idle client that must give up its SQLite connection. It returns nil
// if the maxOpen limit is not exceeded. It prefers read-only connections, longest idle first.
//
// A client that holds the write lock is never picked. Such clients need no limit, because each database has
// only one write lock.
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

// abandon detaches an idle session from its SQLite connection and from the queue of writers, and marks any open
// transaction as aborted.
//
// The result holds the detached resources. The caller must free them with [Server.disconnect] after releasing
// the server's lock.
func (st *stream) abandon(code, why string) stream {
	if st.inTransaction() {
		st.markLost(code, why)
	}
	held := stream{conn: st.conn, turn: st.turn}
	st.conn, st.turn = nil, nil
	return held
}

// The expire method runs between a client's requests, when the client has been idle too long or its transaction
// has lasted too long. It rolls back the open transaction. If there is none, it discards the client's state.
func (s *Server) expire(id string, since time.Time, after time.Duration) {
	s.mu.Lock()
	st := s.streams[id]
	if st == nil || !st.idleSince.Equal(since) {
		s.mu.Unlock()
		return // The stream has been used or evicted since the timer was set.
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
