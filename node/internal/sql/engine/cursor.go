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

// cursor writes what a batch gives line by line. A nil one is that of a pipeline, and writes nothing.
type cursor struct {
	to   *json.Encoder
	step int
}

func newCursor(w io.Writer) *cursor { return &cursor{to: json.NewEncoder(w)} }

// say writes an entry. If nobody reads them the next row's error ends the statement.
func (c *cursor) say(e hrana.Entry) {
	if c != nil {
		_ = c.to.Encode(e)
	}
}

// begin tells of the columns of a step, before its rows.
func (c *cursor) begin(cols []hrana.Col) {
	if c != nil {
		c.say(hrana.StepBegin(c.step, cols))
	}
}

// taker returns what takes a statement's rows: into its result, or into the cursor.
func (r *request) taker(result *hrana.StmtResult) func(row []hrana.Value, size int) error {
	return func(row []hrana.Value, size int) error {
		if r.cursor == nil {
			result.Rows = append(result.Rows, row)
		} else if err := r.cursor.to.Encode(hrana.Entry{Type: "row", Row: row}); err != nil {
			return err
		}
		if r.room -= size; r.room < 0 {
			return errTooLarge
		}
		return nil
	}
}

// ofStream finds what only the stream knows that has inserted the row.
var ofStream = regexp.MustCompile(`(?i)last_insert_rowid`)

// rows answers a cursor row by row, as the node takes them, if it is queries all through that need nothing
// of an earlier request. Else it returns false, and has done nothing: such an answer is written whole.
func (s *Server) rows(ctx context.Context, w http.ResponseWriter, t worker.Task, p *hrana.Pipeline) (bool, error) {
	t.Primary, t.Write, t.Time = false, false, cmp.Or(t.Time, limitOf(t, true, false).all)
	r := &request{stream: &stream{path: t.Path}, ctx: ctx, task: t, room: math.MaxInt, cursor: newCursor(w)}
	defer r.disconnect()
	batch := p.Requests[0].Batch
	if hrana.ParseBaton(p.Baton).Transaction || batch == nil || !r.queries(batch) {
		return false, nil
	}
	select {
	case s.cursors <- struct{}{}:
		defer func() { <-s.cursors }()
	default:
		return false, errBusy
	}
	w.Header().Set(worker.Rows, "true")
	head := hrana.CursorHead{Baton: &p.Baton}
	if p.Baton == "" {
		head.Baton = nil
	}
	if err := r.cursor.to.Encode(head); err != nil {
		return true, nil // the node has gone, or its client
	}
	if _, err := r.batch(batch); err != nil {
		r.cursor.say(hrana.Entry{Type: "error", Error: r.explain(err)})
	}
	return true, nil
}

// queries tells whether all steps of a batch have rows and write nothing.
func (r *request) queries(b *hrana.Batch) bool {
	if r.connect(false) != nil {
		return false
	}
	for _, step := range b.Steps {
		if step.Stmt.SQL == nil || ofStream.MatchString(*step.Stmt.SQL) {
			return false
		}
		s, err := r.conn.only(*step.Stmt.SQL)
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

// whole runs a pipeline and returns its answer as the node passes it on.
func (s *Server) whole(ctx context.Context, t worker.Task, p *hrana.Pipeline) (body []byte, commits int, err error) {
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
