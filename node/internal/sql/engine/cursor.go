package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"regexp"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// cursor writes the results of a batch as one JSON entry per line. Ordinary pipelines have a nil cursor,
// which writes nothing.
type cursor struct {
	to   *json.Encoder
	step int
}

func newCursor(w io.Writer) *cursor { return &cursor{to: json.NewEncoder(w)} }

// write encodes an entry, or does nothing if c is nil. It ignores errors: if the client has disconnected,
// writing the next row also fails and aborts the statement.
func (c *cursor) write(e hrana.Entry) {
	if c != nil {
		_ = c.to.Encode(e)
	}
}

// begin writes the step_begin entry, which lists the result columns of the batch's current statement.
func (c *cursor) begin(cols []hrana.Col) {
	if c != nil {
		c.write(hrana.StepBegin(c.step, cols))
	}
}

// rowHandler returns a callback that appends each row to result, or writes it to the cursor if there is
// one. The callback enforces the response size limit.
func (r *request) rowHandler(result *hrana.StmtResult) func(row []hrana.Value, size int) error {
	return func(row []hrana.Value, size int) error {
		if r.cursor == nil {
			result.Rows = append(result.Rows, row)
		} else if err := r.cursor.to.Encode(hrana.Entry{Type: "row", Row: row}); err != nil {
			return err
		}
		if r.bytesLeft -= size; r.bytesLeft < 0 {
			return errTooLarge
		}
		return nil
	}
}

// usesLastRowid matches SQL that depends on the stream's last inserted rowid.
var usesLastRowid = regexp.MustCompile(`(?i)last_insert_rowid`)

// streamCursor writes the rows of a cursor request to w as they are produced, with no size limit, and
// returns true. It does so only outside a transaction, for a batch of read-only queries that do not depend
// on earlier requests. Otherwise it executes nothing and returns false, and the caller buffers the
// response.
//
// It returns errBusy if maxCursors cursors are already streaming.
func (s *Server) streamCursor(ctx context.Context, w http.ResponseWriter, t worker.Task, p *hrana.Pipeline) (bool, error) {
	t.Primary, t.Write, t.Time = false, false, cmp.Or(t.Time, timeoutsFor(t, true, false).total)
	r := &request{stream: &stream{path: t.Path}, ctx: ctx, task: t, bytesLeft: math.MaxInt, cursor: newCursor(w)}
	defer r.disconnect()
	batch := p.Requests[0].Batch
	if hrana.ParseBaton(p.Baton).Transaction || batch == nil || !r.canStream(batch) {
		return false, nil
	}
	select {
	case s.cursors <- struct{}{}:
		defer func() { <-s.cursors }()
	default:
		return false, errBusy
	}
	w.Header().Set(worker.HeaderRows, "true")
	head := hrana.CursorHead{Baton: &p.Baton}
	if p.Baton == "" {
		head.Baton = nil
	}
	if err := r.cursor.to.Encode(head); err != nil {
		return true, nil // the node or its client has disconnected
	}
	if _, err := r.batch(batch); err != nil {
		r.cursor.write(hrana.Entry{Type: "error", Error: r.clientError(err)})
	}
	return true, nil
}

// canStream reports whether every step of b is a read-only query with result columns that uses neither
// stored SQL nor last_insert_rowid.
func (r *request) canStream(b *hrana.Batch) bool {
	if r.connect(false) != nil {
		return false
	}
	for _, step := range b.Steps {
		if step.Stmt.SQL == nil || usesLastRowid.MatchString(*step.Stmt.SQL) {
			return false
		}
		s, err := r.conn.prepareSingle(*step.Stmt.SQL)
		if err != nil {
			return false
		}
		is := s.readonly() && len(s.cols()) > 0
		s.finalize()
		if !is {
			return false
		}
	}
	return true
}

// runBuffered runs a pipeline and returns the complete response body, in the wire format t.Form, and the
// number of commits made.
func (s *Server) runBuffered(ctx context.Context, t worker.Task, p *hrana.Pipeline) (body []byte, commits int, err error) {
	var (
		entries bytes.Buffer
		c       *cursor
	)
	if t.Form == hrana.FormCursor {
		c = newCursor(&entries)
	}
	answer, commits, err := s.run(ctx, t, p, c)
	if err != nil {
		return nil, 0, err
	}
	body, err = t.Form.Write(answer, entries.Bytes())
	return body, commits, err
}
