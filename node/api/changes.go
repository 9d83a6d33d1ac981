package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Change is an event of rows that have changed.
type Change struct {
	ID   string // by which any node goes on after it
	Type string // "change", "schema", "transaction", …; "": nothing has happened, and the ID is newer
	Data []byte // JSON, in Debezium's form; valid until the next one
}

// Changes is what tells of rows that have changed.
type Changes interface {
	// Changes calls send with what has changed in some tables of a database, or all, after an event, until ctx ends or
	// send fails. The first call comes as soon as it is clear that there will be some, and then one at least every ten
	// seconds. Errors before that: [ErrUnknownDatabase], [ErrRefused], [ErrNotServed], [ErrInvalid].
	Changes(ctx context.Context, db, since string, tables []string, send func(Change) error) error
}

// ErrInvalid says that a request makes no sense.
var ErrInvalid = errors.New("invalid request")

// ChangesList is the list of changes that a node keeps of a database.
type ChangesList struct {
	Bookmark string    `json:"bookmark"` // up to which it goes; empty: there is none yet
	TXID     string    `json:"txid"`     // of that, 16 hex digits
	Bytes    int64     `json:"bytes"`
	Since    time.Time `json:"since"` // how far back it goes, roughly
	Error    string    `json:"error,omitempty"`
	// Receivers are those to which the changes are sent; left out if there is none.
	Receivers []ChangesReceiver `json:"receivers,omitempty"`
}

// ChangesReceiver is one to which the primary sends the changes of a database.
type ChangesReceiver struct {
	Name string `json:"name"`
	URL  string `json:"url"`  // without what may be secret
	ID   string `json:"id"`   // of the last change that it has taken; empty: none yet; start: it is about to get all rows
	TXID string `json:"txid"` // of that, 16 hex digits
	// Error says why nothing is sent to it, as the primary knows, and Since from when on.
	Error string `json:"error,omitempty"`
	Since string `json:"since,omitempty"` // RFC 3339
}

// changes streams the rows that change in a database. They are data: only the cluster's token opens them.
func (s *Server) changes(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Changes == nil {
		notFound(w, r)
		return
	}
	leave, ok := s.enterWait(w, "follow changes")
	if !ok {
		return
	}
	defer leave()
	query := r.URL.Query()
	since := cmp.Or(r.Header.Get("Last-Event-ID"), query.Get("since")) // a browser that connects again has both

	var out *eventStream // nil: it isn't clear yet that there will be changes
	err := s.cfg.Changes.Changes(r.Context(), query.Get("changes"), since, listOf(r, "tables"), func(c Change) error {
		if revoked(r.Context()) { // a reader that is catching up may never wait, and so never notice
			return ErrRevoked
		}
		if out == nil {
			out = beginEvents(w)
		}
		return out.change(c)
	})
	if out == nil && err != nil && !rejectRevoked(w, r) {
		writeError(w, codeOf(err), err.Error())
	}
}

func (o *eventStream) change(c Change) error {
	o.buf = append(append(append(o.buf, "id: "...), c.ID...), '\n')
	if c.Type != "" {
		o.buf = append(append(append(o.buf, "event: "...), c.Type...), '\n')
		o.buf = append(append(append(o.buf, "data: "...), c.Data...), '\n')
	}
	o.buf = append(o.buf, '\n')
	if c.Type == "change" && len(o.buf) < eventBuffer { // its transaction's end follows, or more rows
		return nil
	}
	return o.flush()
}

// maxChange bounds one event that a client reads.
const maxChange = 128 << 20

// Changes calls each with what changes in some tables of a database, or all, after the event of an ID or a bookmark;
// "start": with all rows first, "": with what comes next. It needs the cluster's token. It ends as [Client.Events]
// does.
func (c *Client) Changes(ctx context.Context, db, since string, tables []string, each func(Change) error) error {
	return c.acrossRotations(func() (lost bool, err error) {
		var stopped error
		err = c.streamChanges(ctx, db, since, tables, func(change Change) error {
			since, stopped = change.ID, each(change)
			return stopped
		})
		return stopped == nil && ctx.Err() == nil, err
	})
}

// streamChanges reads changes from one connection.
func (c *Client) streamChanges(ctx context.Context, db, since string, tables []string, each func(Change) error) error {
	query := url.Values{"changes": {db}}
	if since != "" {
		query.Set("since", since)
	}
	if len(tables) > 0 {
		query.Set("tables", strings.Join(tables, ","))
	}
	stream, err := c.openEvents(ctx, query)
	if err != nil {
		return err
	}
	defer stream.Close() // only read from: nothing is lost
	return readChanges(stream, each)
}

// readChanges reads a stream of server-sent events as a node writes it.
func readChanges(r io.Reader, each func(Change) error) error {
	in := bufio.NewReaderSize(r, eventBuffer)
	var now Change
	for {
		line, err := readLine(in)
		if err != nil {
			return err
		}
		field, value, _ := bytes.Cut(line, []byte(": "))
		switch string(field) {
		case "id":
			now.ID = string(value)
		case "event":
			now.Type = string(value)
		case "data":
			now.Data = value
		case "":
			if now.ID != "" {
				if err := each(now); err != nil {
					return err
				}
			}
			now = Change{}
		}
	}
}

// readLine returns a line without its end.
func readLine(in *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		if line = append(line, part...); len(line) > maxChange {
			return nil, fmt.Errorf("read changes: an event is longer than %d bytes", maxChange)
		}
		if err == nil {
			return line[:len(line)-1], nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
}
