package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/events"
)

const (
	// heartbeat is how often an idle event stream shows that it lives.
	heartbeat = 10 * time.Second
	// eventRetry is how long a browser waits before it connects again.
	eventRetry = time.Second
	// eventBuffer is about how much is written to a stream at once.
	eventBuffer = 64 << 10
)

// events streams what happens on this node as server-sent events. It begins after
// the event that the header Last-Event-ID or ?since= names, else with what comes
// next. ?types= lists the types that are wanted, ?tables= leaves out commits that touched none of these.
func (s *Server) events(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("changes") {
		s.guarded(needCluster, http.HandlerFunc(s.changes)).ServeHTTP(w, r)
		return
	}
	if s.cfg.Events == nil {
		notFound(w, r)
		return
	}
	since, err := sinceOf(r, s.cfg.Events)
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	leave, ok := s.enterWait(w, "follow events")
	if !ok {
		return
	}
	defer leave()
	out := &eventWriter{eventStream: beginEvents(w), types: listOf(r, "types"), tables: listOf(r, "tables")}
	if out.wants(events.Commit) {
		defer s.cfg.Events.Attend()()
	}
	if out.flush() != nil || r.Method == http.MethodHead {
		return
	}
	out.follow(r.Context(), s.cfg.Events, since)
}

// sinceOf returns the event that the reader had last. A browser that connects
// again sends the header beside the query that it began with.
func sinceOf(r *http.Request, log *events.Log) (uint64, error) {
	for _, from := range []struct{ what, text string }{
		{"header Last-Event-ID", r.Header.Get("Last-Event-ID")}, {"since", r.URL.Query().Get("since")},
	} {
		if from.text == "" {
			continue
		}
		id, err := strconv.ParseUint(from.text, 10, 62)
		if err != nil {
			return 0, fmt.Errorf("%s=%s: want the ID of an event, or 0 for all that are kept", from.what, from.text)
		}
		return id, nil
	}
	return log.Newest(), nil
}

// listOf returns what a parameter lists with commas; nil if it is empty.
func listOf(r *http.Request, name string) []string {
	if list := r.URL.Query().Get(name); list != "" {
		return strings.Split(list, ",")
	}
	return nil
}

// eventWriter writes what happens on a node.
type eventWriter struct {
	*eventStream
	types, tables []string // nil: all
}

// wants tells whether events of a type are written. A gap always is.
func (o *eventWriter) wants(t events.Type) bool {
	return o.types == nil || t == events.Gap || slices.Contains(o.types, string(t))
}

// follow writes events until ctx ends or the reader takes nothing any more.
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
				Reason: "events before this one are not kept any more"}}, all...)
		}
		for _, e := range all {
			since = max(since, e.ID)
			if gap && e.ID != 0 {
				since, gap = e.ID, false // what was asked for may be far beyond
			}
			if o.write(e) != nil {
				return
			}
		}
		if gap {
			since = log.Newest() // there is nothing at all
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
	if o.buf, err = events.AppendSSE(o.buf, e); err != nil || len(o.buf) < eventBuffer {
		return err
	}
	return o.flush()
}

// eventStream is an answer of server-sent events. Those that come together are sent together.
type eventStream struct {
	sender
	buf []byte
}

// beginEvents begins one with when a browser that is cut off connects again.
func beginEvents(w http.ResponseWriter) *eventStream {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would collect them
	return &eventStream{sender: newSender(w), buf: fmt.Appendf(nil, "retry: %d\n\n", eventRetry.Milliseconds())}
}

// flush sends what was written. A reader that takes nothing for a while is cut
// off: it finds its place again by the ID that it had last.
func (o *eventStream) flush() error {
	if len(o.buf) == 0 {
		return nil
	}
	err := o.send(o.buf)
	o.buf = o.buf[:0]
	return err
}

// sender sends an answer in parts, each at once.
type sender struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

func newSender(w http.ResponseWriter) sender { return sender{w, http.NewResponseController(w)} }

func (o sender) send(part []byte) error {
	_ = o.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // a test's recorder has none
	_, err := o.w.Write(part)
	return errors.Join(err, o.control.Flush())
}

// Events calls each with every event that comes after the one of an ID, until ctx
// ends, each returns an error, or the node ends the stream: then it returns
// io.EOF or the connection's error. A negative since begins with what comes next.
// If the stream ends because the token was rotated and the client has the new one, it resumes automatically.
func (c *Client) Events(ctx context.Context, since int64, each func(events.Event) error) error {
	return c.acrossRotations(func() (lost bool, err error) {
		var stopped error
		err = c.streamEvents(ctx, since, func(e events.Event) error {
			if e.ID != 0 {
				since = int64(e.ID)
			}
			stopped = each(e)
			return stopped
		})
		return stopped == nil && ctx.Err() == nil, err
	})
}

// streamEvents reads events from one connection.
func (c *Client) streamEvents(ctx context.Context, since int64, each func(events.Event) error) error {
	query := url.Values{}
	if since >= 0 {
		query.Set("since", strconv.FormatInt(since, 10))
	}
	stream, err := c.openEvents(ctx, query)
	if err != nil {
		return err
	}
	defer stream.Close() // only read from: nothing is lost
	in := events.NewReader(stream)
	for {
		e, err := in.Next()
		if err != nil {
			return err
		}
		if err := each(e); err != nil {
			return err
		}
	}
}

// openEvents has the node begin a stream of events.
func (c *Client) openEvents(ctx context.Context, query url.Values) (io.ReadCloser, error) {
	resp, err := c.open(ctx, request{method: http.MethodGet, path: "/v1/events", query: query})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
