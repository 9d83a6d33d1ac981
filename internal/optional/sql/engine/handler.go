package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/optional/sql/worker"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// baseMemory is added to Limits.Memory to give the Go runtime's soft memory limit.
const baseMemory = 48 << 20

// handler implements [worker.Handler]. It decodes pipelines (lists of SQL requests), passes them to a Server
// and encodes the responses.
type handler struct {
	server *Server
	// memory is the SQL memory limit, in bytes, that was last used to configure the Go runtime.
	memory atomic.Int64
}

// Run implements [worker.Handler].
func (h *handler) Run(ctx context.Context, t worker.Task, pipeline []byte, w worker.Responder) {
	if limit := t.Limits.Memory; limit > 0 && h.memory.Swap(limit) != limit {
		debug.SetMemoryLimit(baseMemory + limit)
	}
	p, err := hrana.FormPipeline.Read(pipeline)
	if err != nil {
		w.Send(http.StatusBadRequest, false, fmt.Appendf(nil, "read request: %v", err))
		return
	}
	out, err := h.server.Execute(ctx, t, p, replyCursor{w})
	switch {
	case errors.Is(err, errNeedsPrimary):
		w.Send(worker.StatusNeedsPrimary, false, nil)
		return
	case errors.Is(err, errTooLong):
		w.Send(http.StatusBadRequest, false, []byte(err.Error()))
		return
	case err != nil:
		w.Send(http.StatusServiceUnavailable, false, []byte(err.Error()))
		return
	}
	defer out.Release()
	if out.Streamed {
		w.End()
		return
	}
	body, err := out.encode(t.Form)
	if err != nil { // The SQL has already run, so the client must not be told that it had no effect.
		failed := p.Failed(&hrana.Error{Code: hrana.OutcomeUnknown, Message: fmt.Sprintf("encode response: %v", err)})
		body, _ = t.Form.Write(&failed, nil) // An answer that holds only errors can always be encoded.
	}
	out.Answer, out.Entries = nil, nil // Retain only the encoded copy while the client reads it.
	w.Send(http.StatusOK, out.Commits > 0, body)
}

// Drain implements [worker.Handler].
func (h *handler) Drain(ctx context.Context) { h.server.drain(ctx) }

// Forget implements [worker.Handler].
func (h *handler) Forget(path string) { h.server.Forget(path) }

// replyCursor streams a cursor's rows or a dump to the node.
type replyCursor struct{ reply io.Writer }

// Stream implements [Cursor].
func (c replyCursor) Stream() io.Writer { return c.reply }
