package httpapi

import (
	"bufio"
	"encoding/json"
	"fmt"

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
	respond := func(out *bufio.Writer, in jsonReader) error {
		return (&statementsResponse{in: in, out: out, count: count}).convert()
	}
	return closing(hrana.Request{Type: "batch", Batch: batch}, hrana.Request{Type: "get_autocommit"}), respond, nil
}

// statementsResponse builds the response for libSQL's oldest protocol; see convertStatements. The client
// receives an array with one element per statement: {"results": …} for each that succeeded, {"error": …} for
// the one that failed, and null for each that was skipped. If the whole request fails, every statement gets
// that error. If the statements succeed but leave a transaction open, an extra error element reports the
// rollback.
type statementsResponse struct {
	in    jsonReader
	out   *bufio.Writer
	count int // number of statements

	written    int          // number of array elements written
	stepError  *hrana.Error // error of the statement that failed
	batchError *hrana.Error // error of the whole request, for example that it is unknown whether its commit took effect
	autocommit bool         // no transaction was open after the last statement
}

func (c *statementsResponse) convert() error {
	_ = c.out.WriteByte('[')
	err := c.in.results(func(_ int, key string) error {
		switch key {
		case "result":
			return c.in.object(c.batchField)
		case "is_autocommit":
			return c.in.Decode(&c.autocommit)
		}
		return c.in.skip()
	}, func(request int, e *hrana.Error) error {
		if request == 0 {
			c.batchError = e
		}
		return nil
	})
	if err != nil {
		return err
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
	_, err = c.out.WriteString("]\n")
	return err
}

// putError writes the next array element: an error, or null if e is nil.
func (c *statementsResponse) putError(e *hrana.Error) {
	var element map[string]string
	if e != nil {
		element = map[string]string{"error": e.Message, "code": e.Code}
	}
	putComma(c.out, c.written)
	c.written++
	_ = putJSON(c.out, element) // strings can always be encoded
}

// batchField consumes one field of the batch's result.
func (c *statementsResponse) batchField(key string) error {
	switch key {
	case "step_results":
		return c.in.array(func(int) error { return c.stepResult() })
	case "step_errors":
		return c.in.array(func(int) error {
			var e *hrana.Error
			err := c.in.Decode(&e)
			if e != nil {
				c.stepError = e
			}
			return err
		})
	}
	return c.in.skip()
}

// stepResult appends the result of one successful SQL statement to the JSON response.
//
// It writes nothing for a failed or skipped statement. No statement runs after a failure, so those statements
// are always last in the batch. Their entries are appended once the whole batch has been read.
func (c *statementsResponse) stepResult() error {
	fields := 0
	start := func(name string) {
		if fields == 0 {
			putComma(c.out, c.written)
			c.written++
			_, _ = c.out.WriteString(`{"results":{`)
		}
		putComma(c.out, fields)
		fields++
		_, _ = fmt.Fprintf(c.out, "%q:", name)
	}
	err := c.in.object(func(key string) error {
		switch key {
		case "cols":
			start("columns")
			return c.columns()
		case "rows":
			start("rows")
			return c.rows()
		case "affected_row_count":
			start("rows_written")
			return c.in.copy(c.out, 0)
		case "rows_read", "query_duration_ms":
			start(key)
			return c.in.copy(c.out, 0)
		}
		return c.in.skip()
	})
	if err == nil && fields > 0 {
		_, err = c.out.WriteString("}}")
	}
	return err
}

func (c *statementsResponse) columns() error {
	var cols []hrana.Col
	if err := c.in.Decode(&cols); err != nil {
		return err
	}
	names := make([]string, len(cols))
	for i, col := range cols {
		names[i] = col.Name
	}
	return putJSON(c.out, names)
}

// rows converts Hrana's typed values to plain JSON values, and blobs to {"base64": …}.
func (c *statementsResponse) rows() error {
	_ = c.out.WriteByte('[')
	err := c.in.array(func(i int) error {
		var row []hrana.Value
		if err := c.in.Decode(&row); err != nil {
			return err
		}
		plain := make([]any, len(row))
		for at, v := range row {
			switch v.Type {
			case "integer":
				plain[at] = json.Number(fmt.Sprint(v.Value))
			case "blob":
				plain[at] = map[string]*string{"base64": v.Base64}
			default:
				plain[at] = v.Value
			}
		}
		putComma(c.out, i)
		return putJSON(c.out, plain)
	})
	if err != nil {
		return err
	}
	return c.out.WriteByte(']')
}
