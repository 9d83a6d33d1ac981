package engine

import (
	"bytes"
	"errors"
	"io"
	"time"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// Cursor provides the output for a streamed response, such as a database dump or the rows of a query.
type Cursor interface {
	// Stream returns a writer for the response body. Writes may block until the client reads. The server calls
	// Stream at most once per request.
	Stream() io.Writer
}

// flushSize is how many bytes of rows a streamed response buffers before sending them. It is less than
// freeResponse, the number of bytes that a response may use without reserving memory.
const flushSize = freeResponse * 3 / 4

// cursor encodes the results of a batch of statements as one JSON entry per line. Requests other than cursor
// requests have a nil cursor, which writes nothing.
type cursor struct {
	buffer bytes.Buffer
	step   int

	to  io.Writer // nil if the response is buffered
	err error     // the first error from writing to the client
}

func (c *cursor) streaming() bool { return c != nil && c.to != nil }

// write encodes an entry, or does nothing if c is nil.
func (c *cursor) write(e hrana.Entry) {
	if c != nil {
		c.writeLine(e)
	}
}

func (c *cursor) writeLine(message any) {
	line, _ := hrana.Marshal(message) // Strings and integers can always be encoded.
	c.buffer.Write(line)
	c.buffer.WriteByte('\n')
}

// The text around the row in an entry.
const rowStart, rowEnd = `{"type":"row","row":`, "}\n"

// writeRow encodes the entry of a row, which takes at most size bytes.
func (c *cursor) writeRow(cells []cell, size int) {
	c.buffer.Grow(size)
	line := appendRow(append(c.buffer.AvailableBuffer(), rowStart...), cells)
	c.buffer.Write(append(line, rowEnd...))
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

// flushRows sends the buffered rows to the client once they reach flushSize.
//
// A client that stops reading must not hold database locks forever. If the send is still blocked at the
// statement's deadline, a timer resets the statement and rolls back any open transaction. When the send finally
// ends, flushRows returns errStalled.
func (r *request) flushRows(s *stmt, deadline time.Time) error {
	if !r.cursor.streaming() || r.cursor.buffer.Len() < flushSize {
		return nil
	}
	done := make(chan struct{})
	timer := time.AfterFunc(time.Until(deadline), func() {
		defer close(done)
		s.reset()
		r.releaseSnapshot()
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

// canStream reports whether a request's rows can be sent as they are produced. Only a batch of read-only
// queries qualifies.
//
// A streamed response begins with the baton, a token that encodes the client's session state. The baton is
// written before the statements run, so it would miss any change that they made to that state.
func (r *request) canStream(p *hrana.Pipeline) bool {
	if len(p.Requests) != 1 || p.Requests[0].Batch == nil || r.lost != nil {
		return false
	}
	// Do not stream if this query might commit. The session's connection may be writable, and outside a
	// transaction an SQL function could then commit a change. The node must learn of each commit to make it
	// durable, but a streamed response cannot report a commit.
	if r.conn != nil && !r.inTransaction() {
		return false
	}
	for _, step := range p.Requests[0].Batch.Steps {
		sql, err := r.text(step.Stmt.SQL, step.Stmt.SQLID)
		if err != nil || sqltext.Classify(sql) != sqltext.Query || r.connect(false) != nil {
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

// streamCursor runs a batch of queries and sends their rows to the client as they are produced, with no size
// limit. It returns errBusy if too many queries are already streaming.
//
// Even on error, it hands the client's session state back to the server for that client's next request.
func (r *request) streamCursor(p *hrana.Pipeline, rows Cursor) error {
	s := r.server
	if !r.trySlot(s.cursors) {
		r.unwatch()
		s.putBack(r.stream, r.task)
		return errBusy
	}
	done := s.markStreaming(r.id)
	// A switchover waits for requests that count as active, so that open transactions can finish. This request
	// only reads and may stream for a long time. If it is not part of a transaction, stop counting it as
	// active.
	if !r.oldTxn {
		s.addActive(-1)
		defer s.addActive(1)
	}
	baton := p.Baton
	if baton == "" {
		baton = r.baton("", false).String()
	}
	r.cannotMove, r.cursor.to = true, rows.Stream()
	r.cursor.writeLine(hrana.CursorHead{Baton: &baton})
	err := r.holdSnapshot(p.Requests[0].Batch)
	if err == nil {
		_, err = r.batch(p.Requests[0].Batch)
	}
	r.releaseSnapshot()
	if err != nil {
		r.cursor.write(hrana.Entry{Type: "error", Error: r.clientError(err)})
	}
	r.unwatch()
	s.putBack(r.stream, r.task)
	done()
	_ = r.cursor.flush() // The error is ignored because it means that the client is gone.
	return nil
}

// holdSnapshot makes all queries of a streamed batch read the same snapshot. The node determines the response's
// bookmark when the first rows arrive, so a later query must not see later commits.
//
// It leaves a query unfinished instead of running BEGIN, so that the client stays in autocommit mode.
func (r *request) holdSnapshot(b *hrana.Batch) (err error) {
	if len(b.Steps) < 2 {
		return nil
	}
	if !r.inTransaction() {
		r.begun = time.Now()
	}
	if r.snapshot, err = r.conn.prepareSingle("SELECT EXISTS(SELECT 1 FROM main.sqlite_schema)"); err == nil {
		_, err = r.snapshot.step(false)
	}
	return err
}

// releaseSnapshot undoes holdSnapshot. It may be called more than once.
func (r *request) releaseSnapshot() {
	if r.snapshot != nil {
		r.snapshot.finalize()
		r.snapshot = nil
	}
}

// markStreaming marks the client session with the given ID as busy streaming rows. A client can send its next
// request before it has received all rows. That request waits until done is called, so that the two requests do
// not use the session concurrently.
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
