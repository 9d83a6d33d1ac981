package httpapi

import (
	"bufio"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// convertStatements converts a request in libSQL's oldest protocol, {"statements": […]}, to a batch that stops
// at the first error. If the batch leaves a transaction open, that transaction is rolled back.
func convertStatements(body []byte) (*hrana.Pipeline, responder, error) {
	decoded, err := hrana.FormStatements.Read(body)
	if err != nil {
		return nil, nil, err
	}
	batch := &hrana.Batch{Steps: []hrana.Step{}}
	for i, request := range decoded.Requests {
		if request.Stmt == nil {
			continue // skip the final "close" request, which has no statement
		}
		step := hrana.Step{Stmt: *request.Stmt}
		if i > 0 {
			step.Condition = &hrana.Condition{Type: "ok", Step: i - 1}
		}
		batch.Index = request.Stmt.Index
		batch.Steps = append(batch.Steps, step)
	}
	count := len(batch.Steps)
	respond := func(out *bufio.Writer, in *jsonwalk.Reader) {
		(&statementsResponse{in: in, out: out, count: count}).convert()
	}
	return closing(hrana.Request{Type: "batch", Batch: batch}, hrana.Request{Type: "get_autocommit"}), respond, nil
}

// statementsResponse builds the response for libSQL's oldest protocol; see convertStatements. The client
// receives an array with one element per statement: {"results": …} for each that succeeded, {"error": …} for
// the one that failed, and null for each that was skipped. If the whole request fails, every statement gets
// that error. If the statements succeed but leave a transaction open, an extra error element reports the
// rollback.
type statementsResponse struct {
	in    *jsonwalk.Reader
	out   *bufio.Writer
	count int // number of statements

	written    int          // number of array elements written
	stepError  *hrana.Error // error of the statement that failed
	batchError *hrana.Error // error of the whole request, for example that it is unknown whether its commit took effect
	autocommit bool         // no transaction was open after the last statement
}

func (c *statementsResponse) convert() {
	_ = c.out.WriteByte('[')
	readResults(c.in, func(_ int, name string) {
		switch name {
		case "result":
			c.batchResult()
		case "is_autocommit":
			c.in.Decode(&c.autocommit)
		}
	}, func(request int, e *hrana.Error) {
		if request == 0 {
			c.batchError = e
		}
	})
	if c.in.Err() != nil {
		return
	}
	switch {
	case c.stepError != nil:
		c.putError(c.stepError)
	case c.batchError == nil && !c.autocommit:
		c.putError(&hrana.Error{Code: hrana.BadRequest,
			Message: "the request left a transaction open, which was rolled back; send COMMIT in the same request"})
	}
	for c.written < c.count {
		c.putError(c.batchError)
	}
	_, _ = c.out.WriteString("]\n")
}

// putError writes the next array element: an error, or null if e is nil.
func (c *statementsResponse) putError(e *hrana.Error) {
	putComma(c.out, c.written)
	c.written++
	if e == nil {
		_, _ = c.out.WriteString("null")
		return
	}
	_, _ = c.out.WriteString(`{"code":`)
	putString(c.out, e.Code)
	_, _ = c.out.WriteString(`,"error":`)
	putString(c.out, e.Message)
	_ = c.out.WriteByte('}')
}

// batchResult reads the batch's result.
func (c *statementsResponse) batchResult() {
	for name := range c.in.Object() {
		switch string(name) {
		case "step_results":
			for range c.in.Array() {
				c.stepResult()
			}
		case "step_errors":
			for range c.in.Array() {
				if c.in.Peek() != 'n' {
					c.in.Decode(&c.stepError)
				}
			}
		}
	}
}

// stepResult appends the result of one successful SQL statement to the JSON response.
//
// It writes nothing for a failed or skipped statement. No statement runs after a failure, so those statements
// are always last in the batch. Their entries are appended once the whole batch has been read.
func (c *statementsResponse) stepResult() {
	fields := 0
	start := func(name string) {
		if fields == 0 {
			putComma(c.out, c.written)
			c.written++
			_, _ = c.out.WriteString(`{"results":{`)
		}
		putName(c.out, fields, []byte(name))
		fields++
	}
	for name := range c.in.Object() {
		switch string(name) {
		case "cols":
			start("columns")
			putArray(c.out, c.in, c.columnName)
		case "rows":
			start("rows")
			putArray(c.out, c.in, func() { putArray(c.out, c.in, c.value) })
		case "affected_row_count":
			start("rows_written")
			putRaw(c.out, c.in)
		case "rows_read", "query_duration_ms":
			start(string(name))
			putRaw(c.out, c.in)
		}
	}
	if fields > 0 {
		_, _ = c.out.WriteString("}}")
	}
}

// columnName converts a [hrana.Col] to its name.
func (c *statementsResponse) columnName() {
	for name := range c.in.Object() {
		if string(name) == "name" {
			putRaw(c.out, c.in)
		}
	}
}

// value converts a [hrana.Value] to a plain JSON value, or to {"base64": …} if it is a blob. Every node sends the
// type before the content.
func (c *statementsResponse) value() {
	isInteger := false
	for name := range c.in.Object() {
		switch string(name) {
		case "type":
			kind := c.in.Text()
			if isInteger = string(kind) == "integer"; string(kind) == "null" {
				_, _ = c.out.WriteString("null")
			}
		case "value":
			if isInteger {
				_, _ = c.out.Write(c.in.Text())
			} else {
				putRaw(c.out, c.in)
			}
		case "base64":
			_, _ = c.out.WriteString(`{"base64":`)
			putRaw(c.out, c.in)
			_ = c.out.WriteByte('}')
		}
	}
}
