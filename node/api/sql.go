package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// SQL runs statements for clients, wherever in the cluster they belong.
type SQL interface {
	// Do runs a pipeline of libSQL's protocol and returns what answers it. What it has committed is on
	// a majority by then, and readers here see it. An error says that nothing was done: a [*SQLError],
	// or one of [Backend]'s. Where it isn't known what was done the answer says so.
	Do(ctx context.Context, q SQLRequest) (SQLAnswer, error)
}

// SQLRequest is a pipeline of a client.
type SQLRequest struct {
	Database string
	Write    bool               // the client may write
	Pipeline []byte             // JSON, in that form
	Form     hrana.Form         // of what is asked, and of the answer
	Archived bool               // what is committed is to be in the archive as well
	NoWait   bool               // what is committed is on the primary's disk at least; nothing is waited for
	Seen     walstream.Position // that the client has seen; zero: it doesn't say
	Time     time.Duration      // that a transaction may take; 0: as usual
	Visible  time.Duration      // for how long the copy here may be waited for; default 1 s
}

// SQLAnswer is what a pipeline has come to.
type SQLAnswer struct {
	Body []byte             // JSON, or lines of it
	Rows io.ReadCloser      // in place of Body, of a cursor whose rows are passed on as they come; the caller closes it
	At   walstream.Position // that the client has seen with it

	Continued string        // the baton that the request has used up, if any
	Open      string        // the baton of the transaction that the request has left open, if any
	OpenFor   time.Duration // how long that transaction can stay open at most without another request
}

// SQLError says that a pipeline was not begun, with a code for programs.
type SQLError struct {
	Status        int // of HTTP
	Code, Message string
}

// Error returns the message.
func (e *SQLError) Error() string { return e.Message }

// Headers of requests and answers.
const (
	headerBookmark = "Lsnode-Bookmark"
	headerCommit   = "Lsnode-Commit"
	headerTime     = "Lsnode-Time"
	headerReadOnly = "Lsnode-Read-Only" // whatever the token may do
)

const (
	maxSQL     = 16 << 20         // of a request's body
	sqlTimeout = 30 * time.Second // in which it has to come, and the answer to go
)

// sqlRoutes are those of libSQL's protocol. A client gives the address up to the version.
func (s *Server) sqlRoutes() (all []route) {
	if s.cfg.SQL == nil {
		return nil
	}
	read, change := []string{http.MethodGet}, []string{http.MethodPost}
	spoken := func(http.ResponseWriter, *http.Request) {} // a client asks whether the version is
	for _, at := range []string{"/v2", "/v3", "/db/{name}/v2", "/db/{name}/v3"} {
		all = append(all, route{path: at, methods: read, need: needNothing, do: spoken},
			route{path: at + "/pipeline", methods: change, need: needNothing, do: s.pipeline, body: maxSQL})
	}
	for at, form := range map[string]hrana.Form{"/v3/cursor": hrana.FormCursor, "/db/{name}/v3/cursor": hrana.FormCursor,
		"/db/{name}": hrana.FormStatements} {
		do := func(w http.ResponseWriter, r *http.Request) { s.answerSQL(w, r, form) }
		all = append(all, route{path: at, methods: change, need: needNothing, do: do, body: maxSQL})
	}
	return append(all, route{path: "/db/{name}/version", methods: read, need: needNothing, do: version})
}

// pipeline answers POST …/pipeline. It asks for a token itself, since that may be for some databases only.
func (s *Server) pipeline(w http.ResponseWriter, r *http.Request) {
	s.answerSQL(w, r, hrana.FormPipeline)
}

// version tells DBeaver which SQL is spoken here. It has no token then.
func version(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "SQLite\n") }

func (s *Server) answerSQL(w http.ResponseWriter, r *http.Request, form hrana.Form) {
	q, valid, err := s.readSQL(w, r, form)
	if err != nil {
		failSQL(w, err)
		return
	}
	answer, done, err := s.doSQL(r.Context(), q, valid)
	defer done()
	if err != nil {
		failSQL(w, err)
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(sqlTimeout))
	w.Header().Set("Content-Type", "application/json")
	if form == hrana.FormCursor {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	if !answer.At.IsZero() {
		w.Header().Set(headerBookmark, answer.At.Bookmark())
	}
	if answer.Rows != nil {
		passOn(w, answer.Rows)
		return
	}
	_, _ = w.Write(answer.Body) // the client may have gone
}

// passOn gives a client rows as they come, and no more than it takes. One that takes none for a while is
// given up.
func passOn(w http.ResponseWriter, rows io.ReadCloser) {
	defer rows.Close() // only read from: nothing is lost
	out, part := http.NewResponseController(w), make([]byte, 32<<10)
	for {
		n, err := rows.Read(part)
		_ = out.SetWriteDeadline(time.Now().Add(sqlTimeout))
		_, failed := w.Write(part[:n])
		if err == io.EOF {
			return
		}
		if err != nil || failed != nil || out.Flush() != nil {
			panic(http.ErrAbortHandler) // so that it doesn't look like all there is
		}
	}
}

// readSQL authorizes and reads a request. valid reports whether its token still authorizes it.
func (s *Server) readSQL(w http.ResponseWriter, r *http.Request,
	form hrana.Form) (q SQLRequest, valid func() bool, err error) {
	q.Form = form
	if err := q.read(r.Header); err != nil {
		return q, nil, &SQLError{http.StatusBadRequest, "BAD_REQUEST", err.Error()}
	}
	if valid, err = s.allow(r, &q); err != nil {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
		return q, nil, err
	}
	reading := http.NewResponseController(w)
	_ = reading.SetReadDeadline(time.Now().Add(sqlTimeout))
	if q.Pipeline, err = io.ReadAll(r.Body); err != nil {
		status := http.StatusBadRequest
		if tooLarge := new(http.MaxBytesError); errors.As(err, &tooLarge) {
			status = http.StatusRequestEntityTooLarge
			err = fmt.Errorf("the request has more than %d bytes: send it in parts", tooLarge.Limit)
		}
		return q, nil, &SQLError{status, "BAD_REQUEST", err.Error()}
	}
	_ = reading.SetReadDeadline(time.Time{}) // else the request's context ends with it

	if !valid() { // the body can take long to arrive
		w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
		return q, nil, &SQLError{http.StatusUnauthorized, "UNAUTHORIZED", ErrRevoked.Error()}
	}
	return q, valid, nil
}

// read takes from the headers what they say.
func (q *SQLRequest) read(h http.Header) (err error) {
	switch waits := h.Get(headerCommit); waits {
	case "", "majority":
	case "archive":
		q.Archived = true
	case "no":
		q.NoWait = true
	default:
		return fmt.Errorf("%s: %q: want majority, archive or no", headerCommit, waits)
	}
	if text := h.Get(headerBookmark); text != "" {
		if q.Seen, err = walstream.ParseBookmark(text); err != nil {
			return fmt.Errorf("%s: %w", headerBookmark, err)
		}
	}
	if text := h.Get(headerTime); text != "" {
		if q.Time, err = time.ParseDuration(text); err != nil || q.Time <= 0 || q.Time > maxTimeout {
			return fmt.Errorf("%s: %q: want a duration up to %s", headerTime, text, maxTimeout)
		}
	}
	return nil
}

// failSQL says that nothing was done, so that each client shows it: some look for "error", some for "message".
func failSQL(w http.ResponseWriter, err error) {
	e := new(SQLError)
	if !errors.As(err, &e) {
		status := codeOf(err)
		e = &SQLError{status, strings.ToUpper(strings.ReplaceAll(http.StatusText(status), " ", "_")), err.Error()}
	}
	if e.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	writeJSON(w, e.Status, map[string]string{"error": e.Message, "message": e.Message, "code": e.Code})
}
