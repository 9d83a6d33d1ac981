package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// SQL runs clients' statements on the local replica or on the primary.
type SQL interface {
	// Do runs a pipeline (a batch of requests in libSQL's Hrana protocol) and returns the response. Unless
	// q.NoWait is set, it waits until the pipeline's commits are durable on a quorum. It also waits up to
	// q.Visible for local readers to see them.
	//
	// A [*api.SQLError] means that nothing was changed. If it is unknown whether a commit took effect, the response
	// says so.
	Do(ctx context.Context, q SQLRequest) (SQLAnswer, error)
}

// SQLRequest is a pipeline (a client's batch of SQL requests in the Hrana protocol) and the options for
// running it.
type SQLRequest struct {
	Database string
	Write    bool               // the client may write
	Pipeline []byte             // request body: JSON in the format given by the Form field
	Form     hrana.Form         // wire format of the request and the response
	Archived bool               // also wait until commits are in the archive
	NoWait   bool               // respond without waiting for the commits to reach a quorum
	Seen     walstream.Position // newest position that the client has seen; zero if not given
	Time     time.Duration      // time limit for a transaction; 0 selects the default
	// Visible limits how long the response waits for the request's commits to appear in the local replica. The
	// default is 1 s.
	Visible time.Duration
	// Stream allows any large response to be returned as a stream in [SQLAnswer.Rows], so that it is not held
	// in memory. Without it, only dumps and responses to Hrana cursor requests are streamed.
	Stream bool
}

// SQLAnswer is the response to an [SQLRequest].
type SQLAnswer struct {
	Body []byte // the whole response, unless Rows is set
	// Rows is set instead of Body if the response is streamed; see [SQLRequest.Stream]. The caller must close
	// it.
	Rows io.ReadCloser
	// At is the database position that the response reflects, or zero if unknown. The client receives it as a
	// bookmark, which it can send with a later request to avoid reading older data.
	At walstream.Position

	// The Continued field holds the baton that the client sent, if any. A baton is the Hrana protocol's handle
	// for a session. The server stops tracking this baton, unless the Open field returns the same one.
	Continued string
	// Open is the handle (Hrana baton) with which the client continues a transaction that the request left
	// open. It is empty if no transaction is open.
	Open    string
	OpenFor time.Duration // upper bound on how long the open transaction may stay idle
}

const (
	maxSQLBody     = 16 << 20         // request body limit in bytes
	sqlTimeout     = 30 * time.Second // time limit for reading a request and for each write of the response
	discardTimeout = 2 * time.Second  // time limit for reading a rejected request
)

// serveSQL serves a request in libSQL's Hrana protocol: a pipeline (a batch of SQL requests) or a cursor (a
// batch whose results are sent row by row).
func (s *Server) serveSQL(w http.ResponseWriter, r *http.Request, form hrana.Form) {
	claim := &budget.Claim{Budget: s.cfg.SQLBudget}
	defer claim.Release()
	q, valid, err := s.readSQL(w, r, claim, form)
	if err != nil {
		rejectSQL(w, r, err)
		return
	}
	resp, done, err := s.doSQL(r.Context(), q, valid)
	defer done()
	if err != nil {
		writeSQLError(w, err)
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(sqlTimeout))
	w.Header().Set("Content-Type", "application/json")
	if form == hrana.FormCursor {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	if !resp.At.IsZero() {
		w.Header().Set(httpwire.HeaderBookmark, resp.At.Bookmark())
	}
	if resp.Rows != nil {
		streamRows(w, resp.Rows)
		return
	}
	_, _ = w.Write(resp.Body) // the client may have disconnected
}

// streamRows copies rows to the client as they arrive, at the rate at which the client reads. It aborts the
// response if reading or writing fails, or if the client stalls for sqlTimeout.
func streamRows(w http.ResponseWriter, rows io.ReadCloser) {
	defer rows.Close()
	out, part := http.NewResponseController(w), make([]byte, 32<<10)
	for {
		n, err := rows.Read(part)
		_ = out.SetWriteDeadline(time.Now().Add(sqlTimeout))
		_, writeErr := w.Write(part[:n])
		if err == io.EOF {
			return
		}
		if err != nil || writeErr != nil || out.Flush() != nil {
			// Abort the connection, so that the client cannot mistake a truncated response for a complete one.
			panic(http.ErrAbortHandler)
		}
	}
}

// readSQL authorizes and reads an SQL request. The returned function reports whether the request's token
// still authorizes it.
func (s *Server) readSQL(w http.ResponseWriter, r *http.Request, claim *budget.Claim,
	form hrana.Form) (q SQLRequest, valid func() bool, err error) {
	q.Form, q.Stream = form, true
	if err := q.parseHeaders(r.Header); err != nil {
		return q, nil, &api.SQLError{Status: http.StatusBadRequest, Code: "BAD_REQUEST", Message: err.Error()}
	}
	if valid, err = s.authorizeSQL(r, &q); err != nil {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
		return q, nil, err
	}
	reading := http.NewResponseController(w)
	_ = reading.SetReadDeadline(time.Now().Add(sqlTimeout))
	if q.Pipeline, err = s.readSQLBody(w, r, claim, q); errors.Is(err, budget.ErrExhausted) {
		return q, nil, errSQLBusy
	} else if err != nil {
		status := http.StatusBadRequest
		if tooLarge := new(http.MaxBytesError); errors.As(err, &tooLarge) {
			status = http.StatusRequestEntityTooLarge
			err = fmt.Errorf("the request is larger than %d bytes; split it", tooLarge.Limit)
		}
		return q, nil, &api.SQLError{Status: status, Code: "BAD_REQUEST", Message: err.Error()}
	}
	// Clear the read deadline, which would otherwise cancel the request's context while the SQL runs.
	_ = reading.SetReadDeadline(time.Time{})

	if !valid() { // the token may have been revoked while the body was being read
		w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
		return q, nil, &api.SQLError{Status: http.StatusUnauthorized, Code: "UNAUTHORIZED", Message: api.ErrRevoked.Error()}
	}
	return q, valid, checkText(q.Pipeline)
}

// errSQLBusy rejects a request that does not fit into Config.SQLBudget.
var errSQLBusy = &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.Busy,
	Message: budget.ErrExhausted.Error()}

// batonField finds the baton near the start of a request, where clients put it.
var batonField = lazyregexp.New(`"baton"\s*:\s*(?:null|"([^"]*)")`)

// readSQLBody reads a request's body within the memory budget. A request that continues a transaction is urgent,
// because the requests that fill the budget may be waiting for that transaction's lock.
func (s *Server) readSQLBody(w http.ResponseWriter, r *http.Request, claim *budget.Claim, q SQLRequest) ([]byte, error) {
	if r.ContentLength > maxSQLBody {
		return nil, &http.MaxBytesError{Limit: maxSQLBody}
	}
	if r.ContentLength >= 0 && r.ContentLength <= budget.Free {
		return claim.ReadAll(r.Body, r.ContentLength)
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, 4<<10))
	if err != nil {
		return nil, err
	}
	baton := batonField.FindSubmatch(head)
	if baton != nil {
		claim.Urgent = hrana.ParseBaton(string(baton[1])).Transaction
	}
	s.queueSQL(r, claim, q, baton != nil)
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(sqlTimeout))
	return claim.ReadAll(io.MultiReader(bytes.NewReader(head), r.Body), r.ContentLength)
}

// parseHeaders sets the request's options from the Lsnode-* headers.
func (q *SQLRequest) parseHeaders(h http.Header) (err error) {
	switch waits := h.Get(httpwire.HeaderCommit); waits {
	case "", "majority":
	case "archive":
		q.Archived = true
	case "no":
		q.NoWait = true
	default:
		return fmt.Errorf("%s: %q: expected majority, archive or no", httpwire.HeaderCommit, waits)
	}
	if text := h.Get(httpwire.HeaderBookmark); text != "" {
		if q.Seen, err = walstream.ParseBookmark(text); err != nil {
			return fmt.Errorf("%s: %w", httpwire.HeaderBookmark, err)
		}
	}
	if text := h.Get(httpwire.HeaderTime); text != "" {
		if q.Time, err = units.ParseDuration(text); err != nil || q.Time <= 0 || q.Time > maxTimeout {
			return fmt.Errorf("%s: %q: expected a duration up to %s", httpwire.HeaderTime, text, maxTimeout)
		}
	}
	return nil
}

// rejectSQL responds with an error without waiting for the request's body. It then discards the body for a limited
// time, because many clients read no response until they have sent it.
func rejectSQL(w http.ResponseWriter, r *http.Request, err error) {
	conn := http.NewResponseController(w)
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	writeSQLError(w, err)
	if conn.Flush() == nil && conn.SetReadDeadline(time.Now().Add(discardTimeout)) == nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
}

// writeSQLError sends the error response for a failed SQL request. It puts the text in both "error" and
// "message", because clients differ in which field they display.
func writeSQLError(w http.ResponseWriter, err error) {
	e := new(api.SQLError)
	if !errors.As(err, &e) {
		status := statusCodeOf(err)
		e = &api.SQLError{Status: status, Code: strings.ToUpper(strings.ReplaceAll(http.StatusText(status), " ", "_")),
			Message: err.Error()}
	}
	if e.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	writeJSON(w, e.Status, map[string]string{"error": e.Message, "message": e.Message, "code": e.Code})
}
