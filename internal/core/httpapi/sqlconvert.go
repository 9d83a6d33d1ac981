package httpapi

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// This file and sqlstatements.go serve libSQL's older, stateless HTTP protocols by translating to and from the
// current protocol.
//
// A follower translates a request before forwarding it, so the primary need not support the older protocols.
// Responses are translated one row at a time, so a large one is not held in memory.

// converter converts the body of a request in one of libSQL's older, stateless protocols to a pipeline, the
// request format of the current protocol. It also returns the function that converts the pipeline's response
// back.
type converter func(body []byte) (*hrana.Pipeline, responder, error)

// A responder translates a response from libSQL's current protocol to the older protocol that the client uses.
// It reports an error by failing its reader. Until it writes output, that error may be a [*api.SQLError], which sets
// the HTTP status. A responder may ignore write errors, because out.Flush reports them later.
type responder func(out *bufio.Writer, in *jsonwalk.Reader)

// serveConverted returns the handler for one of libSQL's older, stateless protocols. The handler converts the
// request to the current protocol, runs it, and converts the response back.
func (s *Server) serveConverted(convert converter) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		claim := &budget.Claim{Budget: s.cfg.SQLBudget}
		defer claim.Release()
		q, valid, err := s.readSQL(w, r, claim, hrana.FormPipeline)
		if err == nil && s.cfg.CheckSQLSize != nil {
			err = s.cfg.CheckSQLSize(q.Pipeline)
		}
		if err != nil {
			rejectSQL(w, r, err)
			return
		}
		var respond responder
		q.Pipeline, err = claim.Convert(r.Context(), q.Pipeline, func(body []byte) (_ []byte, err error) {
			var pipeline *hrana.Pipeline
			if pipeline, respond, err = convert(body); err != nil {
				return nil, err
			}
			return hrana.Marshal(pipeline)
		})
		if errors.Is(err, budget.ErrExhausted) {
			writeSQLError(w, errSQLBusy)
			return
		}
		if err != nil {
			writeSQLError(w, &api.SQLError{Status: http.StatusBadRequest, Code: hrana.BadRequest,
				Message: fmt.Sprintf("read request: %v", err)})
			return
		}
		resp, done, err := s.doSQL(r.Context(), q, valid)
		defer done()
		if err != nil {
			writeSQLError(w, err)
			return
		}
		body := resp.reader()
		defer body.Close()
		w.Header().Set("Content-Type", "application/json")
		if !resp.At.IsZero() {
			w.Header().Set(httpwire.HeaderBookmark, resp.At.Bookmark())
		}
		in := jsonwalk.New(bufio.NewReaderSize(body, resp.bufferSize()))
		out := bufio.NewWriterSize(deadlineWriter{w}, resp.bufferSize())
		respond(out, in)
		err = in.Err()
		if _, rejected := errors.AsType[*api.SQLError](err); rejected {
			writeSQLError(w, err)
		} else if err != nil || out.Flush() != nil {
			// Abort the connection, so that the client cannot mistake a truncated response for a complete one.
			panic(http.ErrAbortHandler)
		}
	}
}

// reader returns the response body, whether it is streamed or not. The caller must close it.
func (a SQLAnswer) reader() io.ReadCloser {
	if a.Rows != nil {
		return a.Rows
	}
	return io.NopCloser(bytes.NewReader(a.Body))
}

// bufferSize returns the size of the buffers for converting the response. Only a streamed response is large.
func (a SQLAnswer) bufferSize() int {
	if a.Rows != nil {
		return 32 << 10
	}
	return 4 << 10
}

// deadlineWriter gives the client sqlTimeout to accept each write.
type deadlineWriter struct{ w http.ResponseWriter }

// Write implements [io.Writer].
func (d deadlineWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(d.w).SetWriteDeadline(time.Now().Add(sqlTimeout))
	return d.w.Write(p)
}

// The requests of version 1 of the Hrana protocol.
type (
	executeRequest struct {
		Stmt *hrana.Stmt `json:"stmt"`
	}
	batchRequest struct {
		Batch *hrana.Batch `json:"batch"`
	}
)

// convertExecute converts the request of POST …/v1/execute.
func convertExecute(body []byte) (*hrana.Pipeline, responder, error) {
	q, err := hrana.Unmarshal[executeRequest](body)
	if err != nil {
		return nil, nil, err
	}
	if q.Stmt == nil {
		return nil, nil, errors.New(`the request has no object "stmt"`)
	}
	const rowDepth = 2 // The rows are nested two levels deep: in the result object, and in its rows array.
	return closing(hrana.Request{Type: "execute", Stmt: q.Stmt}), respondV1(rowDepth), nil
}

// convertBatch converts the request of POST …/v1/batch.
func convertBatch(body []byte) (*hrana.Pipeline, responder, error) {
	q, err := hrana.Unmarshal[batchRequest](body)
	if err != nil {
		return nil, nil, err
	}
	if q.Batch == nil {
		return nil, nil, errors.New(`the request has no object "batch"`)
	}
	const rowDepth = 4 // The rows are nested four levels deep: result, step_results, one step's result, and its rows array.
	return closing(hrana.Request{Type: "batch", Batch: q.Batch}), respondV1(rowDepth), nil
}

// closing returns a pipeline that runs the requests and then closes the SQL session (the Hrana stream). Closing
// rolls back any open transaction.
func closing(requests ...hrana.Request) *hrana.Pipeline {
	return &hrana.Pipeline{Requests: append(requests, hrana.Request{Type: "close"})}
}

// respondV1 returns the responder for version 1 of the Hrana protocol. It sends the first request's result as
// {"result": …}, or that request's error with an HTTP error status. rowDepth is the nesting depth of the rows
// within the result.
func respondV1(rowDepth int) responder {
	return func(out *bufio.Writer, in *jsonwalk.Reader) {
		found := false
		readResults(in, func(request int, name string) {
			if request == 0 && name == "result" {
				found = true
				_, _ = out.WriteString(`{"result":`)
				copyJSON(out, in, rowDepth)
				_, _ = out.WriteString("}\n")
			}
		}, func(request int, e *hrana.Error) {
			if request == 0 {
				in.Fail(&api.SQLError{Status: statusOfCode(e.Code), Code: e.Code, Message: e.Message})
			}
		})
		if !found {
			in.Fail(errors.New("the response has no result"))
		}
	}
}

// statusOfCode returns the HTTP status for an error code in version 1 of the Hrana protocol. Status 503 invites
// a retry, so only requests that had no effect get it.
func statusOfCode(code string) int {
	switch code {
	case hrana.OutcomeUnknown:
		return http.StatusInternalServerError
	case hrana.NoPrimary, hrana.Busy, hrana.TransactionLost, "SQLITE_BUSY":
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}
