package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/httpwire"
)

const (
	// heartbeat is the interval between keepalive comments on an event stream.
	heartbeat = 10 * time.Second
	// eventRetry is how long a browser waits before it reconnects.
	eventRetry = time.Second
)

// events streams this node's events as server-sent events. The stream starts after the event given by the
// Last-Event-ID header or ?since=, and otherwise with the next event. ?types= selects event types, and
// ?tables= omits commits that touched none of the listed tables.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Events == nil {
		notFound(w, r)
		return
	}
	since, err := lastEventID(r, s.cfg.Events)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	release, ok := s.acquireWaitSlot(w, "follow events")
	if !ok {
		return
	}
	defer release()
	out := &eventWriter{eventStream: newEventStream(w), types: listParam(r, "types"), tables: tablesParam(r)}
	if out.wants(events.Commit) {
		defer s.cfg.Events.Attend()()
	}
	if out.flush() != nil || r.Method == http.MethodHead {
		return
	}
	out.follow(r.Context(), s.cfg.Events, since)
}

// lastEventID returns the ID of the event after which the stream starts. It uses the Last-Event-ID header if
// present, then ?since=, and otherwise the end of the log. The header comes first because a reconnecting
// browser sends it and also repeats its original query.
func lastEventID(r *http.Request, log *events.Log) (uint64, error) {
	for _, from := range []struct{ what, text string }{
		{"header Last-Event-ID", r.Header.Get("Last-Event-ID")}, {"since", r.URL.Query().Get("since")},
	} {
		if from.text == "" {
			continue
		}
		id, err := strconv.ParseUint(from.text, 10, 62)
		if err != nil {
			return 0, fmt.Errorf("%s=%s: expected an event ID, or 0 for all retained events", from.what, from.text)
		}
		return id, nil
	}
	return log.Newest(), nil
}

// listParam splits a comma-separated query parameter. It returns nil if the parameter is empty.
func listParam(r *http.Request, name string) []string {
	if list := r.URL.Query().Get(name); list != "" {
		return strings.Split(list, ",")
	}
	return nil
}

// tablesParam returns the tables that a request selects. The parameter ?table= holds one name, which may
// contain commas, and can be repeated. If it is absent, the names come from the comma-separated parameter
// ?tables=.
func tablesParam(r *http.Request) []string {
	if names := r.URL.Query()["table"]; len(names) > 0 {
		return names
	}
	return listParam(r, "tables")
}

// eventWriter filters a node's events and writes them to a stream.
type eventWriter struct {
	*eventStream
	types, tables []string // event types and table names to include; nil includes all
}

// wants reports whether to send events of type t to the client. It is always true for [events.Gap], which
// notifies the client that it has missed events.
func (o *eventWriter) wants(t events.Type) bool {
	return o.types == nil || t == events.Gap || slices.Contains(o.types, string(t))
}

// follow streams the log's events to the client until ctx is done or a write fails. The since argument is the
// ID of the event after which to start.
func (o *eventWriter) follow(ctx context.Context, log *events.Log, since uint64) {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		all, gap, more := log.Since(since)
		if revoked(ctx) {
			return
		}
		if gap {
			all = append([]events.Event{{Type: events.Gap, Time: time.Now().UTC(),
				Reason: "earlier events are no longer retained"}}, all...)
		}
		for _, e := range all {
			since = max(since, e.ID)
			if gap && e.ID != 0 {
				// The event log cannot resume from the ID that the client requested, so continue from the first
				// available event. Do not take the maximum here. The requested ID may be higher than any real
				// ID, and keeping it would skip new events.
				since, gap = e.ID, false
			}
			if o.write(e) != nil {
				return
			}
		}
		if gap {
			// The event log is empty and cannot resume from the ID that the client requested. That ID may be
			// higher than any that the log has assigned. Reset it to zero, so that the next events are not
			// skipped.
			since = 0
		}
		if o.flush() != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-more:
		case <-tick.C:
			o.buf = append(o.buf, events.Heartbeat...)
		}
	}
}

func (o *eventWriter) write(e events.Event) (err error) {
	if !o.wants(e.Type) || o.tables != nil && e.Type == events.Commit && !e.Tables.Touch(o.tables) {
		return nil
	}
	if o.buf, err = events.AppendSSE(o.buf, e); err != nil || len(o.buf) < httpwire.EventBuffer {
		return err
	}
	return o.flush()
}

// eventStream is a response of server-sent events. It buffers events, so that a burst is sent in one write.
type eventStream struct {
	flushWriter
	buf []byte
}

// newEventStream sets the response headers and returns a stream. The stream starts with a "retry" line,
// which sets how long a browser waits before it reconnects.
func newEventStream(w http.ResponseWriter) *eventStream {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // stop nginx from buffering the stream
	return &eventStream{flushWriter: newFlushWriter(w), buf: fmt.Appendf(nil, "retry: %d\n\n", eventRetry.Milliseconds())}
}

// flush sends the buffered events. It fails if the client does not accept them within writeTimeout. The
// client can then reconnect and resume from its last event ID.
func (o *eventStream) flush() error {
	if len(o.buf) == 0 {
		return nil
	}
	err := o.send(o.buf)
	o.buf = o.buf[:0]
	return err
}

// flushWriter writes a response in parts and flushes after each part.
type flushWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

func newFlushWriter(w http.ResponseWriter) flushWriter {
	return flushWriter{w, http.NewResponseController(w)}
}

func (o flushWriter) send(part []byte) error {
	// Ignore the error: some writers, such as httptest's recorder, do not support deadlines.
	_ = o.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := o.w.Write(part)
	return errors.Join(err, o.control.Flush())
}
