package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// The rotation options, including a new token, reach the backend, and a refusal becomes status 409.
func TestRotateToken(t *testing.T) {
	var did []string
	b := &fakeBackend{change: func(_ context.Context, what string) error { did = append(did, what); return nil }}
	c, stop := start(t, Config{Backend: b})
	want := api.Rotated{KeyID: "0123456789abcdef", Left: []string{"n3"}}
	for _, r := range []api.Rotate{{}, {Token: "lsn1-new", Force: true}, {Cancel: true}} {
		if got, err := c.RotateToken(t.Context(), r, time.Minute); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: %+v, %v", r, got, err)
		}
	}
	if want := []string{"rotate  false false", "rotate lsn1-new true false", "rotate  false true"}; !reflect.DeepEqual(did, want) {
		t.Errorf("did %q, want %q", did, want)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	var e *api.Error
	c, stop = start(t, Config{Backend: &fakeBackend{change: func(context.Context, string) error { return api.ErrRefused }}})
	if _, err := c.RotateToken(t.Context(), api.Rotate{}, time.Minute); !errors.As(err, &e) || e.Code != 409 {
		t.Errorf("refused: %v", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A malformed body changes nothing and is not echoed in the error.
func TestRotateTokenBody(t *testing.T) {
	for _, body := range []string{"lsn1-secret", `{"token":1}`, `["lsn1-secret"]`, `{"token":"lsn1-secret"`} {
		b := &fakeBackend{}
		r := httptest.NewRequest("POST", "/v1/token/rotate", strings.NewReader(body))
		r.Header.Set("Authorization", "Bearer "+testToken)
		w := httptest.NewRecorder()
		New(Config{Backend: b, Tokens: clusterTokens(testToken), Logger: slog.New(slog.DiscardHandler)}).Handler().ServeHTTP(w, r)
		if w.Code != 400 || b.changes.Load() != 0 || strings.Contains(w.Body.String(), "secret") {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
}

// The server looks up the valid cluster tokens for every request.
func TestAuthorised(t *testing.T) {
	opens := "lsn1-a"
	s := New(Config{Backend: &fakeBackend{}, Tokens: func() []string { return []string{opens} }, Logger: slog.New(slog.DiscardHandler)})
	for _, step := range []struct {
		opens, token string
		code         int
	}{{"lsn1-a", "lsn1-a", 200}, {"lsn1-a", "lsn1-b", 401}, {"lsn1-b", "lsn1-b", 200}, {"lsn1-b", "lsn1-a", 401}} {
		opens = step.opens
		r := httptest.NewRequest("POST", "/v1/pause", nil)
		r.Header.Set("Authorization", "Bearer "+step.token)
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != step.code {
			t.Errorf("%+v: %d", step, w.Code)
		}
	}
}

func TestAdminTokenRotatesOnlyToRandomToken(t *testing.T) {
	access := new(Access)
	access.Set(Tokens{Admin: []string{"admin"}})
	for body, want := range map[string]int{"": 200, "{}": 200, `{"token":"lsn1-chosen"}`: 403} {
		b := &fakeBackend{}
		r := httptest.NewRequest("POST", "/v1/token/rotate", strings.NewReader(body))
		r.Header.Set("Authorization", "Bearer admin")
		w := httptest.NewRecorder()
		New(Config{Backend: b, Access: access, Tokens: clusterTokens(testToken), Logger: slog.New(slog.DiscardHandler)}).Handler().ServeHTTP(w, r)
		if w.Code != want || (b.changes.Load() == 1) != (want == 200) {
			t.Errorf("%q: %d %s", body, w.Code, w.Body)
		}
	}
}
