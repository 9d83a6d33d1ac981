package engine

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
)

// Cursor is the destination of a streamed response: a dump, or a cursor request whose rows are sent as they
// are produced.
type Cursor interface {
	// Stream is called at most once, and returns the destination of the whole response. A Write may block until
	// the client reads.
	Stream() io.Writer
}

// flushSize is the number of bytes that a streaming cursor collects before it writes them. It is below
// freeResponse, so that a cursor with small rows rarely needs to reserve memory from the budget.
const flushSize = freeResponse * 3 / 4

// cursor encodes the results of a batch as one JSON entry per line. Ordinary pipelines have a nil cursor,
// which writes nothing.
type cursor struct {
	buffer  bytes.Buffer
	encoder *json.Encoder // writes to buffer
	step    int

	to  io.Writer // nil if the response is buffered
	err error     // the first error from writing to the client
}

func newCursor() *cursor {
	c := new(cursor)
	c.encoder = json.NewEncoder(&c.buffer)
	return c
}

func (c *cursor) streaming() bool { return c != nil && c.to != nil }

// write encodes an entry, or does nothing if c is nil.
func (c *cursor) write(e hrana.Entry) {
	if c != nil {
		_ = c.encoder.Encode(e) // Every value that SQLite returns can be encoded.
	}
}

// begin writes the step_begin entry, which lists the result columns of the batch's current statement.
func (c *cursor) begin(cols []hrana.Col) {
	if c != nil {
		c.write(hrana.StepBegin(c.step, cols))
	}
}

// entries returns the buffered lines, or nil if c is nil.
func (c *cursor) entries() []byte {
	if c == nil {
		return nil
	}
	return c.buffer.Bytes()
}

// flush sends the buffered lines to the client.
func (c *cursor) flush() error {
	if c.err == nil {
		_, c.err = c.to.Write(c.buffer.Bytes())
	}
	if c.buffer.Reset(); c.buffer.Cap() > 4*flushSize {
		c.buffer = bytes.Buffer{} // Do not retain the memory of a large row.
	}
	return c.err
}

// errStalled aborts a statement or a dump whose time ran out while the client was not reading the response.
var errStalled = &sqliteError{code: codeInterrupt, message: "interrupted while waiting for the client to read"}

// flushRows sends a streaming cursor's buffered lines once they reach flushSize. If the client has not read
// them by the deadline, flushRows resets s, rolls back any open transaction and returns errStalled. Otherwise
// a stalled client could block writers or keep the WAL from being reset.
func (r *request) flushRows(s *stmt, deadline time.Time) error {
	if !r.cursor.streaming() || r.cursor.buffer.Len() < flushSize {
		return nil
	}
	done := make(chan struct{})
	timer := time.AfterFunc(time.Until(deadline), func() {
		defer close(done)
		s.reset()
		if !s.c.autocommit() {
			s.c.unlimit()
			_ = s.c.exec("ROLLBACK") // If this fails, the pool closes the connection later.
			r.yieldTurn()
		}
	})
	err := r.cursor.flush()
	r.memory.release()
	if !timer.Stop() {
		<-done
		return errors.Join(errStalled, err)
	}
	return err
}

// canStream reports whether the rows of p can be sent as they are produced, which requires a single batch of
// read-only queries. The response starts with the baton (the token that carries the stream's state), so the
// batch must not change that state.
func (r *request) canStream(p *hrana.Pipeline) bool {
	if len(p.Requests) != 1 || p.Requests[0].Batch == nil || r.lost != nil {
		return false
	}
	if r.conn != nil && !r.inTransaction() { // The connection may be writable, and a function could commit.
		return false
	}
	for _, step := range p.Requests[0].Batch.Steps {
		sql, err := r.text(step.Stmt.SQL, step.Stmt.SQLID)
		if err != nil || kindOf(sql) != kindQuery || r.connect(false) != nil {
			return false
		}
		s, err := r.conn.prepareCached(sql)
		if err != nil {
			return false
		}
		s.release()
		if !s.readonly {
			return false
		}
	}
	return true
}

// streamCursor writes the response to a cursor request as its rows are produced, with no size limit. It then
// returns the client's stream to the server. It returns errBusy if maxCursors cursors are already streaming.
func (r *request) streamCursor(p *hrana.Pipeline, rows Cursor) error {
	s := r.server
	if !r.trySlot(s.cursors) {
		r.unwatch()
		s.putBack(r.stream, r.task)
		return errBusy
	}
	done := s.markStreaming(r.id)
	if !r.oldTxn { // A long export must not delay a switchover.
		s.addActive(-1)
		defer s.addActive(1)
	}
	baton := p.Baton
	if baton == "" {
		baton = r.baton("", false).String()
	}
	r.cannotMove, r.cursor.to = true, rows.Stream()
	_ = r.cursor.encoder.Encode(hrana.CursorHead{Baton: &baton})
	if _, err := r.batch(p.Requests[0].Batch); err != nil {
		r.cursor.write(hrana.Entry{Type: "error", Error: r.clientError(err)})
	}
	r.unwatch()
	s.putBack(r.stream, r.task)
	done()
	_ = r.cursor.flush() // fails only if the client has disconnected
	return nil
}

// markStreaming makes new requests for the stream with the given ID wait until done is called. A cursor
// response starts with the baton, so the client can send its next request while the cursor still uses the
// stream.
func (s *Server) markStreaming(id string) (done func()) {
	if id == "" {
		return func() {}
	}
	ended := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streaming[id] = ended
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.streaming[id] == ended {
			delete(s.streaming, id)
		}
		close(ended)
	}
}
