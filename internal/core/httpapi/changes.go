package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

// Changes is a source of row changes.
type Changes interface {
	// Changes streams the row changes of db to the send callback, until ctx is done or the callback fails. It
	// covers the given tables, or all tables if none are given. The since argument is the ID of the event after
	// which to start.
	//
	// Changes sends a heartbeat, an event with only an ID, once it has accepted the request. It sends another
	// every ten seconds while the stream is idle.
	//
	// Errors before the first event: [api.ErrUnknownDatabase], [api.ErrRefused], [api.ErrNotServed], [api.ErrInvalid]. A later
	// error, other than a cancellation, reaches the client as an "error" event.
	Changes(ctx context.Context, db, since string, tables []string, send func(api.Change) error) error

	// Backfill requests that all rows of the given tables be sent again to the named sink, such as a webhook.
	// It returns once the request is stored in the cluster state. It must be called on the primary. Errors:
	// [api.ErrNotPrimary], [api.ErrUnknownDatabase], [api.ErrRefused], [api.ErrNotServed], ctx.Err().
	Backfill(ctx context.Context, db, sink string, tables []string) error
}

// changes streams a database's row changes as server-sent events. It does not check the request's token;
// routeChanges has already done so.
func (s *Server) changes(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Changes == nil {
		notFound(w, r)
		return
	}
	release, ok := s.acquireWaitSlot(w, "follow changes")
	if !ok {
		return
	}
	defer release()
	query := r.URL.Query()
	// The Last-Event-ID header takes precedence over ?since=, because a reconnecting browser sends the header
	// and also repeats its original query.
	since := cmp.Or(r.Header.Get("Last-Event-ID"), query.Get("since"))

	// Create the stream only when the first event arrives, so that an earlier error can still set the HTTP
	// status code.
	var out *eventStream
	var sendErr error
	err := s.cfg.Changes.Changes(r.Context(), query.Get("changes"), since, tablesParam(r), func(c api.Change) error {
		// Check for a revoked token on every change. Revocation cancels the request's context, but a source
		// that is sending a backlog may never check that context.
		if revoked(r.Context()) {
			sendErr = api.ErrRevoked
			return sendErr
		}
		if out == nil {
			out = newEventStream(w)
		}
		sendErr = out.change(c)
		return sendErr
	})
	switch {
	case err == nil:
	case out == nil:
		if !rejectRevoked(w, r) {
			writeError(w, statusCodeOf(err), err.Error())
		}
	case sendErr == nil && r.Context().Err() == nil && !errors.Is(err, context.Canceled):
		// The source of the changes failed, rather than the connection or the request. Send the error, because
		// otherwise the client would reconnect and hit it again.
		s.cfg.Logger.Error("change stream failed", "database", query.Get("changes"), "client", r.RemoteAddr, "error", err)
		out.fail(err)
	}
}

// fail sends an "error" event. The event has no ID, so a client that reconnects resumes after the last
// change.
func (o *eventStream) fail(err error) {
	data, _ := json.Marshal(httpwire.StreamFailure{Message: err.Error()}) // a string always marshals
	o.buf = fmt.Appendf(o.buf, "event: error\ndata: %s\n\n", data)
	_ = o.flush() // the stream ends either way
}

func (o *eventStream) change(c api.Change) error {
	o.buf = append(append(append(o.buf, "id: "...), c.ID...), '\n')
	if c.Type != "" {
		o.buf = append(append(append(o.buf, "event: "...), c.Type...), '\n')
		o.buf = append(append(append(o.buf, "data: "...), c.Data...), '\n')
	}
	o.buf = append(o.buf, '\n')
	// A transaction can change many rows, so do not flush after each one. The event that ends the transaction
	// flushes them together.
	if c.Type == "change" && len(o.buf) < httpwire.EventBuffer {
		return nil
	}
	return o.flush()
}
