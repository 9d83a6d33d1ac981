package hrana

// Form is the wire format of a request and its response.
type Form string

// These are the supported wire formats for SQL requests. Internally, each request is converted to a [Pipeline].
const (
	FormPipeline   Form = ""
	FormCursor     Form = "cursor"
	FormStatements Form = "statements" // legacy format used by DBeaver; see statements.go
	// FormDump requests the whole database as SQL text. The request itself contains no statements.
	FormDump Form = "dump"
)

// Read decodes a request body into a pipeline.
func (f Form) Read(body []byte) (*Pipeline, error) {
	switch f {
	case FormCursor:
		c, err := Unmarshal[Cursor](body)
		return &Pipeline{Baton: c.Baton, Requests: []Request{{Type: "batch", Batch: c.Batch}}}, err
	case FormStatements:
		return readStatements(body)
	}
	if p, ok := readSimple(body); ok {
		return p, nil
	}
	return Unmarshal[Pipeline](body)
}

// Write encodes the answer as a response body in format f. A FormCursor body is a JSON header line followed by
// result lines. The entries argument holds those result lines, already encoded. Other formats ignore it.
func (f Form) Write(a *Answer, entries []byte) ([]byte, error) {
	switch f {
	case FormCursor:
		lines, err := Marshal(CursorHead{Baton: a.Baton})
		lines = append(append(lines, '\n'), entries...)
		if e := a.Results[0].Error; e != nil && err == nil {
			var last []byte
			last, err = Marshal(Entry{Type: "error", Error: e})
			lines = append(append(lines, last...), '\n')
		}
		return lines, err
	}
	return Marshal(a)
}

// Cursor is the body of POST …/cursor: a batch whose results are returned one line per entry.
type Cursor struct {
	Baton string `json:"baton"`
	Batch *Batch `json:"batch"`
}

// CursorHead is the first line of a cursor response.
type CursorHead struct {
	Baton *string `json:"baton"` // Baton for the next request; nil if there is no stream to continue.
	// BaseURL is always nil. Clients are never redirected, because any node can forward their requests.
	BaseURL *string `json:"base_url"`
}

// Entry is a line of a cursor response after the first. Type determines the other fields: step_begin (Step,
// Cols), row (Row), step_end (Affected, RowID), step_error (Step, Error), or error (Error), which ends the
// response.
type Entry struct {
	Type     string  `json:"type"`
	Step     *int    `json:"step,omitzero"`
	Cols     []Col   `json:"cols,omitzero"`
	Row      []Value `json:"row,omitzero"`
	Affected *int64  `json:"affected_row_count,omitzero"`
	RowID    *string `json:"last_insert_rowid,omitzero"`
	Error    *Error  `json:"error,omitzero"`
}

// StepBegin returns the entry that precedes the rows of a step.
func StepBegin(step int, cols []Col) Entry { return Entry{Type: "step_begin", Step: &step, Cols: cols} }

// StepEnd returns the entry that follows the last row of a step.
func StepEnd[Rows any](r *StmtResultOf[Rows]) Entry {
	return Entry{Type: "step_end", Affected: &r.Affected, RowID: r.RowID}
}

// StepError returns the line of a streamed response that reports a failed statement. It is the last line for
// that statement, and may be the only one.
func StepError(step int, e *Error) Entry { return Entry{Type: "step_error", Step: &step, Error: e} }
