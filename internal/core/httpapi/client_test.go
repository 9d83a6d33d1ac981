package httpapi

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

func TestClient(t *testing.T) {
	var waited string
	b := &fakeBackend{
		status: follower(streaming(1.5)),
		wait: func(_ context.Context, db string, pos walstream.Position) error {
			waited = db + " " + pos.TXID.String()
			return nil
		},
	}
	var changed string
	b.change = func(_ context.Context, what string) error { changed = what; return nil }
	c, stop := start(t, Config{Backend: b})
	st, err := c.Status(t.Context())
	if err != nil || st.Node != "n2" || len(st.Databases) != 1 || st.Databases[0] != streaming(1.5) || st.Archive.State != api.ArchiveOff {
		t.Errorf("status %+v, %v", st, err)
	}
	if err := c.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	pos := walstream.Position{Epoch: 1, TXID: 2, Checksum: walstream.ChecksumFlag}
	reached, err := c.Wait(t.Context(), "app", pos.Bookmark(), time.Second)
	if err != nil || reached != (api.Reached{Bookmark: pos.Bookmark(), TXID: "0000000000000002"}) || waited != "app 0000000000000002" {
		t.Errorf("wait: %+v, %v, backend saw %q", reached, err, waited)
	}
	if switched, err := c.Switchover(t.Context(), "n1", time.Second); err != nil || switched != (api.Switched{Primary: "n1", Epoch: 3}) || changed != "switchover n1" {
		t.Errorf("switchover: %+v, %v, backend saw %q", switched, err, changed)
	}
	if err := c.Remove(t.Context(), "a&b=c d", time.Second); err != nil || changed != "remove a&b=c d" {
		t.Errorf("remove: %v, backend saw %q", err, changed)
	}
	at := time.Date(2006, 1, 2, 15, 4, 5, 0, time.FixedZone("", 3600))
	for want, to := range map[string]api.Point{
		"rollback app 0000000000000007 0001-01-01T00:00:00Z true": {TXID: 7},
		"rollback app 0000000000000000 2006-01-02T14:04:05Z true": {Time: at},
	} {
		if back, err := c.Rollback(t.Context(), "app", to, true, time.Second); err != nil || back.To != "0000000000000007" || changed != want {
			t.Errorf("rollback: %+v, %v, backend saw %q", back, err, changed)
		}
	}
	if err := c.Leave(t.Context(), time.Second); err != nil || changed != "leave" {
		t.Errorf("leave: %v, backend saw %q", err, changed)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestClientErrors(t *testing.T) {
	for _, tt := range []struct {
		code int
		is   error
	}{{410, api.ErrLineLost}, {409, api.ErrRefused}, {504, context.DeadlineExceeded}} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			writeError(w, tt.code, "said so")
		}))
		c := &api.Client{Address: srv.Listener.Addr().String()}
		err := c.Leave(t.Context(), time.Second)
		if !errors.Is(err, tt.is) || err.Error() != "said so" {
			t.Errorf("%d: %v", tt.code, err)
		}
		srv.Close()
	}
	for _, body := range []string{"<html>not found</html>", `{}`, ``} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(404)
			_, _ = w.Write([]byte(body))
		}))
		address := srv.Listener.Addr().String()
		err := (&api.Client{Address: address}).Leave(t.Context(), time.Second)
		want := "request to node at " + address + ": unexpected response 404 Not Found; check that this is the HTTP address of an lsnode node"
		if err == nil || err.Error() != want {
			t.Errorf("%q: got %v\nwant %s", body, err, want)
		}
		srv.Close()
	}
}
