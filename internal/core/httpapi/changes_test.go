package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// fakeChanges is a source of row changes for the database "app". It sends three events:
//   - an event that has only an ID
//   - a row change that echoes the request's arguments
//   - a large transaction event
type fakeChanges struct{}

func (fakeChanges) Changes(_ context.Context, db, since string, tables []string, send func(api.Change) error) error {
	if db != "app" {
		return fmt.Errorf("changes of %s: %w", db, api.ErrUnknownDatabase)
	}
	asked := fmt.Sprintf(`{"since":%q,"tables":%q}`, since, strings.Join(tables, "+"))
	return errors.Join(send(api.Change{ID: "a"}), send(api.Change{ID: "b-1", Type: "change", Data: []byte(asked)}),
		send(api.Change{ID: "b", Type: "transaction", Data: []byte(`{"long":"` + strings.Repeat("x", 200_000) + `"}`)}))
}

func (fakeChanges) Backfill(context.Context, string, string, []string) error { return api.ErrRefused }

func TestChanges(t *testing.T) {
	c, stop := start(t, Config{Backend: &fakeBackend{}, Events: eventLog(t, 1), Changes: fakeChanges{}, Tokens: clusterTokens(testToken)})
	c.Token = testToken
	var got []string
	err := c.Changes(t.Context(), "app", "x-5", []string{"orders", "sales, 2025"}, func(c api.Change) error {
		got = append(got, fmt.Sprintf("%s %s %.60s", c.ID, c.Type, c.Data))
		return nil
	})
	want := []string{"a  ", `b-1 change {"since":"x-5","tables":"orders+sales, 2025"}`, `b transaction {"long":"` + strings.Repeat("x", 51)}
	if err != io.EOF || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%v\n%q\nwant %q", err, got, want)
	}
	resp := new(api.Error)
	if err := c.Changes(t.Context(), "nosuch", "", nil, nil); !errors.As(err, &resp) || resp.Code != 404 {
		t.Errorf("of no database: %v", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// failingChanges returns its error after the first event.
type failingChanges struct{ err error }

func (f failingChanges) Changes(_ context.Context, _, _ string, _ []string, send func(api.Change) error) error {
	return errors.Join(send(api.Change{ID: "a-1", Type: "change", Data: []byte("{}")}), f.err)
}

func (failingChanges) Backfill(context.Context, string, string, []string) error {
	return api.ErrRefused
}

// If the source of row changes fails after the first event, the server logs the error and sends it to the
// client. If the error is a cancellation, the server only ends the stream, so that the client reconnects.
func TestChangesFailure(t *testing.T) {
	for failure, reported := range map[error]bool{errors.New("table \"t\"\nis unreadable"): true, context.Canceled: false} {
		var log strings.Builder
		s := guardedServer(t, &fakeBackend{}, Tokens{})
		s.cfg.Changes, s.cfg.Logger = failingChanges{failure}, slog.New(slog.NewTextHandler(&log, nil))
		events := 0
		c := &api.Client{Address: "node", Token: testToken, HTTP: &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
			return serveWithAuth(s, r.Method, r.URL.RequestURI(), r.Header.Get("Authorization")).Result(), nil
		})}}
		err := c.Changes(t.Context(), "app", "", nil, func(api.Change) error { events++; return nil })
		got, ok := errors.AsType[*api.Error](err)
		if ok != reported || ok && (got.Message != failure.Error() || events != 1) ||
			strings.Contains(log.String(), "change stream failed") != reported {
			t.Errorf("%q: %d events, then %v; log: %s", failure, events, err, &log)
		}
	}
}

// Admin and read tokens do not grant access to row changes, but the cluster token does. This holds even if
// reading status needs no token.
func TestChangesTakeTheClustersToken(t *testing.T) {
	for _, tokens := range []Tokens{{}, {Admin: []string{adminToken}, Read: []string{readToken}}} {
		s := guardedServer(t, &fakeBackend{}, tokens)
		s.cfg.Changes = fakeChanges{}
		for header, want := range map[string]int{"": 401, "Bearer " + adminToken: 401, "Bearer " + readToken: 401, "Bearer " + testToken: 200} {
			if w := serveWithAuth(s, http.MethodGet, "/v1/events?changes=app", header); w.Code != want || (w.Code != 200) != (!strings.Contains(w.Body.String(), "event: change")) {
				t.Errorf("with %q: %d %.200s", header, w.Code, w.Body)
			}
		}
	}
}
