package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/lsnode/lsnode/node/internal/sql/worker"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// ServeHTTP implements [http.Handler]. POST /run executes a pipeline. POST /end stops new transactions on
// the primary, and responds once no request is active and no transaction is open.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/end" {
		s.drain(r.Context())
		return
	}
	p := new(hrana.Pipeline)
	if err := json.NewDecoder(r.Body).Decode(p); err != nil { // the node has already limited the body's size
		http.Error(w, fmt.Sprintf("read request: %v", err), http.StatusBadRequest)
		return
	}
	t := worker.TaskOf(r.URL.Query())
	out, err := s.Execute(r.Context(), t, p, httpCursor{w})
	switch {
	case errors.Is(err, errNeedsPrimary):
		w.WriteHeader(worker.StatusNeedsPrimary)
		return
	case errors.Is(err, errTooLong):
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer out.Release()
	if out.Streamed {
		return
	}
	body, err := t.Form.Write(out.Answer, out.Entries)
	if err != nil {
		panic(http.ErrAbortHandler) // The pipeline has run, so the node must treat its outcome as unknown.
	}
	w.Header().Set(worker.HeaderCommits, strconv.Itoa(out.Commits))
	_, _ = w.Write(body) // fails only if the node has disconnected
}

type httpCursor struct{ w http.ResponseWriter }

// Stream implements [Cursor].
func (c httpCursor) Stream() io.Writer {
	c.w.Header().Set(worker.HeaderRows, "true")
	return c.w
}
