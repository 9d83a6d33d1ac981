package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

// eventLog returns an event log that holds at most 8 non-commit events, and adds n role events to it.
func eventLog(t *testing.T, n int) *events.Log {
	t.Helper()
	log, err := events.Open(events.Options{Node: "n1", Notable: 8})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		log.Add(events.Event{Type: events.Role, Role: fmt.Sprint("r", i+1)})
	}
	return log
}

// collectEvents reads the n events that follow the given event ID and returns a one-line summary of them.
func collectEvents(t *testing.T, c *api.Client, since int64, n int) string {
	t.Helper()
	var got []string
	enough := errors.New("enough")
	err := c.Events(t.Context(), since, func(e events.Event) error {
		got = append(got, fmt.Sprintf("%d %s%s", e.ID, e.Type, e.Role))
		if len(got) == n {
			return enough
		}
		return nil
	})
	if err != enough {
		t.Errorf("after %v: %v", got, err)
	}
	return strings.Join(got, ", ")
}

func TestEvents(t *testing.T) {
	log := eventLog(t, 10)
	c, stop := start(t, Config{Backend: &fakeBackend{}, Events: log})
	for _, tt := range []struct {
		since int64
		n     int
		want  string
	}{
		{0, 2, "3 roler3, 4 roler4"},
		{8, 2, "9 roler9, 10 roler10"},
		{1, 2, "0 gap, 3 roler3"},
		{99, 2, "0 gap, 3 roler3"}, // an ID that this log never assigned causes a gap event
	} {
		if got := collectEvents(t, c, tt.since, tt.n); got != tt.want {
			t.Errorf("since %d: %s, want %s", tt.since, got, tt.want)
		}
	}
	// A client without a starting ID gets only new events, and an idle stream ends when the server stops.
	first, ended := make(chan events.Event), make(chan error, 1)
	go func() {
		ended <- c.Events(t.Context(), -1, func(e events.Event) error { first <- e; return nil })
	}()
	// Keep adding events, because the test cannot tell when the client has connected.
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for done := false; !done; {
		select {
		case e := <-first:
			if e.ID <= 10 {
				t.Errorf("got %d, which was there before", e.ID)
			}
			done = true
		case <-tick.C:
			log.Add(events.Event{Type: events.Role})
		}
	}
	go func() {
		for range first { // drain the remaining events
		}
	}()
	if err := stop(); err != nil {
		t.Error(err)
	}
	if err := <-ended; err != io.EOF {
		t.Errorf("the stream ended with %v", err)
	}
	close(first)
}

func TestEventsAsked(t *testing.T) {
	log := eventLog(t, 3)
	log.Add(events.Event{Type: events.Archive})
	for _, tables := range []events.Tables{events.TablesOf([]string{"orders", "a b"}), events.TablesOf(nil), events.AnyTable} {
		log.Add(events.Event{Type: events.Commit, Tables: tables})
	}
	c, stop := start(t, Config{Backend: &fakeBackend{}, Events: log})
	for _, tt := range []struct {
		target, header, want string
		code                 int
	}{
		{"/v1/events?since=1", "", "id: 2", 200},
		{"/v1/events?since=1", "2", "id: 3", 200}, // the Last-Event-ID header takes precedence over ?since=
		{"/v1/events?since=0&types=archive,guard", "", "id: 4", 200},
		// Event 7 is a commit with AnyTable, which matches every table filter.
		{"/v1/events?since=4&tables=notes", "", "id: 7", 200},
		{"/v1/events?since=4&tables=notes,ORDERS", "", "id: 5", 200},
		{"/v1/events?since=3&tables=notes", "", "id: 4", 200}, // the table filter applies only to commits
		{"/v1/events?since=x", "", `{"error":"since=x: expected an event ID, or 0 for all retained events"}`, 400},
		{"/v1/events", "-1", `{"error":"header Last-Event-ID=-1: expected an event ID, or 0 for all retained events"}`, 400},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		r, err := http.NewRequestWithContext(ctx, "GET", "http://"+c.Address+tt.target, nil)
		if err != nil {
			t.Fatal(err)
		}
		if tt.header != "" {
			r.Header.Set("Last-Event-ID", tt.header)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(resp.Body)
		got := ""
		for got == "" || strings.HasPrefix(got, "retry: ") {
			if !lines.Scan() {
				break
			}
			got = lines.Text()
		}
		if got != tt.want || resp.StatusCode != tt.code {
			t.Errorf("%s, header %q: %d %q, want %d %q", tt.target, tt.header, resp.StatusCode, got, tt.code, tt.want)
		}
		cancel()
		_ = resp.Body.Close()
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	if w := serveRequest(t, &fakeBackend{}, "GET", "/v1/events", ""); w.Code != 404 {
		t.Errorf("without a log: %d", w.Code)
	}
}

// A client that does not read its stream blocks neither the log nor other clients.
func TestEventsUnread(t *testing.T) {
	log := eventLog(t, 0)
	c, stop := start(t, Config{Backend: &fakeBackend{}, Events: log})
	conn, err := net.Dial("tcp", c.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET /v1/events?since=0 HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil { // wait for the response to start
		t.Fatal(err)
	}
	added := make(chan struct{})
	go func() {
		defer close(added)
		for range 20_000 { // 20 MB, more than the socket buffers hold
			log.Add(events.Event{Type: events.Role, Reason: strings.Repeat("x", 1000)})
		}
	}()
	select {
	case <-added:
	case <-time.After(time.Minute):
		t.Fatal("adding waits for who reads nothing")
	}
	if got := collectEvents(t, c, 19_999, 1); got != "20000 role" {
		t.Errorf("another reader got %s", got)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// checkedContext calls onCheck each time its Err method is called.
type checkedContext struct {
	context.Context
	onCheck func()
}

func (c checkedContext) Err() error {
	c.onCheck()
	return c.Context.Err()
}

// A client that asks an empty event log to resume from a nonexistent ID must not miss the first event that is
// added afterward.
func TestEventAfterGapInEmptyLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, w := eventLog(t, 0), httptest.NewRecorder()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		// Add an event just after the server has read the empty log. The server calls the context's Err method
		// at that moment, so the next statement passes a context whose Err method calls this function.
		add := sync.OnceFunc(func() { log.Add(events.Event{Type: events.Role, Reason: "late"}) })
		(&eventWriter{eventStream: newEventStream(w)}).follow(checkedContext{ctx, add}, log, 99)
		if !strings.Contains(w.Body.String(), "late") {
			t.Errorf("the event is missing from %q", w.Body)
		}
	})
}
