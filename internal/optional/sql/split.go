package sql

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// rawPipeline is a pipeline whose requests are not decoded.
type rawPipeline struct {
	Baton    string            `json:"baton"`
	Requests []json.RawMessage `json:"requests"`
}

// splitAfterTransaction splits a list of SQL requests after the first standalone COMMIT or ROLLBACK. It returns
// false if there is none, or if nothing follows it.
//
// This lets a read-only transaction finish on a follower, while a subsequent write runs on the primary.
//
// A batch request is never split, because its steps can depend on each other.
func splitAfterTransaction(body []byte) (first, second rawPipeline, ok bool) {
	if json.Unmarshal(body, &first) != nil {
		return first, second, false
	}
	all := first.Requests
	for i := 0; i < len(all)-1; i++ {
		var r hrana.Request
		if json.Unmarshal(all[i], &r) != nil || r.Type == "close" {
			break
		}
		if r.Type == "execute" && r.Stmt != nil && r.Stmt.SQL != nil && sqltext.Classify(*r.Stmt.SQL).Ends() {
			first.Requests, second.Requests = all[:i+1], all[i+1:]
			return first, second, true
		}
	}
	return first, second, false
}

// doFunc runs a request, like [Service.Do].
type doFunc func(context.Context, httpapi.SQLRequest) (httpapi.SQLAnswer, error)

// doInParts runs a client's list of SQL requests that was split after a COMMIT or ROLLBACK. The first part can
// finish a read-only transaction on a follower, and the second can write on the primary. Both parts use one
// session, and their results are joined into one streamed response.
//
// The second part starts without waiting for the client to read the first part's results.
func doInParts(ctx context.Context, do doFunc, q httpapi.SQLRequest, first, second rawPipeline) (none httpapi.SQLAnswer, err error) {
	if q.Pipeline, err = json.Marshal(first); err != nil {
		return none, badRequest(err)
	}
	before, err := do(ctx, q)
	if err != nil {
		return none, err
	}
	start, err := openResults(before)
	if err != nil {
		return none, err
	}
	// Continue the same SQL session by passing on the baton, the token from the first response. A missing baton
	// means that the session was closed.
	if second.Baton = start.baton; start.baton == "" {
		return none, errors.Join(errors.New("the stream was closed before the end of the pipeline"), start.Close())
	}
	after, err := doSecond(ctx, do, q, second)
	var end *resultStream
	if err == nil {
		end, err = openResults(after)
	}
	if err != nil {
		return none, errors.Join(err, start.Close())
	}
	after.Body, after.Continued = nil, before.Continued
	after.Rows = &joinedResults{first: start, second: end, Reader: io.MultiReader(
		bytes.NewReader(end.head), withoutEnd{start.results}, bytes.NewReader([]byte(",")), end.results)}
	if after.At.IsZero() {
		after.At = before.At
	}
	return after, nil
}

// doSecond runs the second part of a list of SQL requests that [doInParts] has split. If a node rejects this
// part, doSecond returns a response that marks each of its requests as failed. Returning an error would wrongly
// suggest that the first part had not run either.
func doSecond(ctx context.Context, do doFunc, q httpapi.SQLRequest, second rawPipeline) (a httpapi.SQLAnswer, err error) {
	if q.Pipeline, err = json.Marshal(second); err != nil {
		return a, err
	}
	a, err = do(ctx, q)
	rejected, ok := errors.AsType[*api.SQLError](err)
	if !ok {
		return a, err
	}
	p, err := hrana.FormPipeline.Read(q.Pipeline)
	if err != nil {
		return a, badRequest(err)
	}
	failed := p.Failed(&hrana.Error{Code: rejected.Code, Message: rejected.Message})
	a.Body, err = json.Marshal(failed)
	return a, err
}

// resultStream is a partly read JSON response to a list of SQL requests. The next byte to read is the start of
// the first result.
type resultStream struct {
	io.Closer
	// head is the start of the JSON response, up to the first element of its results array.
	head    []byte
	baton   string
	results *bufio.Reader // the JSON results, followed by the response's closing "]}"
}

// resultsEnd is the text after the last result of a response.
const resultsEnd = "]}"

// openResults reads a JSON response up to the first "[", which opens the results array. That array is the last
// field, and no earlier field contains a bracket. On error, openResults closes the response.
func openResults(a httpapi.SQLAnswer) (*resultStream, error) {
	body := a.Rows
	if body == nil {
		body = io.NopCloser(bytes.NewReader(a.Body))
	}
	s := &resultStream{Closer: body, results: bufio.NewReader(body)}
	var (
		fields struct{ Baton string }
		err    error
	)
	if s.head, err = s.results.ReadBytes('['); err == nil {
		err = json.Unmarshal([]byte(string(s.head)+resultsEnd), &fields)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read response: %w", err), body.Close())
	}
	s.baton = fields.Baton
	return s, nil
}

// withoutEnd reads the rest of a JSON response, but omits the closing "]}" so that more results can be
// appended.
type withoutEnd struct{ in *bufio.Reader }

// Read implements [io.Reader].
func (w withoutEnd) Read(p []byte) (int, error) {
	text, err := w.in.Peek(max(len(resultsEnd)+1, w.in.Buffered()))
	if err == io.EOF && string(text) != resultsEnd {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return 0, err
	}
	return w.in.Discard(copy(p, text[:len(text)-len(resultsEnd)]))
}

// joinedResults combines two SQL responses into one. Closing it closes both.
type joinedResults struct {
	io.Reader
	first, second io.Closer
}

// Close closes both responses.
func (j *joinedResults) Close() error { return errors.Join(j.first.Close(), j.second.Close()) }
