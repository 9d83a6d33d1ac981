package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/optional/app/onprimary"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

const (
	adminToken = "lsh1-an-admin-token"
	oldAdmin   = "lsh1-the-admin-token-before"
	readToken  = "lsh1-a-token-for-reading"
)

// guardedServer returns a server with the given tokens, and with the page, metrics and events endpoints
// enabled.
func guardedServer(t *testing.T, b *fakeBackend, tokens Tokens) *Server {
	t.Helper()
	log, err := events.Open(events.Options{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	ok := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok")) })
	access := new(Access)
	access.Set(tokens)
	accept := func(string) (api.Accepted, error) {
		b.changes.Add(1)
		return api.Accepted{}, nil
	}
	commands := commandRegistry(func() onprimary.Role {
		b.changes.Add(1)
		return onprimary.Role{}
	})
	return New(Config{Backend: b, Accept: accept, OnPrimary: commands.Serve, Changes: countingBackfiller{backend: b}, Page: ok, Metrics: ok, Tokens: clusterTokens(testToken), Access: access, Events: log, Logger: slog.New(slog.DiscardHandler)})
}

// countingBackfiller is a stub for the row change API. Its Backfill method only increments the fake backend's
// call counter, so that a test can tell whether a request got through.
type countingBackfiller struct{ backend *fakeBackend }

func (countingBackfiller) Changes(context.Context, string, string, []string, func(api.Change) error) error {
	return api.ErrUnknownDatabase
}

func (c countingBackfiller) Backfill(context.Context, string, string, []string) error {
	c.backend.changes.Add(1)
	return nil
}

// target returns a concrete path for the route's pattern, with the query parameters that the endpoints
// require.
func (e route) target() string {
	path := strings.NewReplacer("{$}", "", "{name}", "app", "{file}", "page.js").Replace(e.path)
	return path + "?kind=kill&node=n3&txid=0000000000000007&path=/srv/app.db&to=n2&id=v1&digest=d&attempt=1&status=0&sink=s&table=t&program=p" +
		"&bookmark=" + walstream.Position{Epoch: 1, TXID: 2}.Bookmark()
}

func serveWithAuth(s *Server, method, target, authorization string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, nil)
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

// publicPaths are the endpoints that never need a token, not counting the SQL routes, which these tests do not
// enable. docs/reference/http.md lists them for users. Adding a path here declares it public.
var publicPaths = []string{"/livez", "/readyz", "/primary", "/replica", "/{$}", "/web/{file}"}

// readPaths are the endpoints that accept a read token, and need no token if no read tokens are set.
var readPaths = []string{"/metrics", "/v1/status", "/v1/events", "/v1/history", "/v1/overview", "/v1/databases/{name}/wait", "/v1/databases/{name}/sync"}

// Every protected endpoint requires a sufficient token. The test calls each route, except the SQL routes,
// without a token, with wrong tokens and with each kind of valid token. A route outside publicPaths and
// readPaths must change nothing unless it gets an admin token or the cluster token.
func TestEveryEndpointIsGuarded(t *testing.T) {
	b := &fakeBackend{wait: func(context.Context, string, walstream.Position) error { return nil }}
	closed := guardedServer(t, b, Tokens{Admin: []string{adminToken, oldAdmin}, Read: []string{readToken}})
	openRead := guardedServer(t, b, Tokens{Admin: []string{adminToken}})
	wrong := []string{
		"", "Bearer", "Bearer ", "Bearer wrong", "Bearer " + testToken + "x", "Bearer " + testToken[:5], "Basic " + testToken, testToken,
		"Bearer " + adminToken + " " + testToken, "Digest " + adminToken, "Bearer" + adminToken, "Bearer " + strings.ToUpper(adminToken),
	}
	changing, seen := 0, map[string]bool{}
	for _, e := range closed.routes() {
		seen[e.path] = true
		isOpen, isReader := slices.Contains(publicPaths, e.path), slices.Contains(readPaths, e.path)
		method := e.methods[0]
		if method == http.MethodGet && e.path == "/v1/events" {
			method = http.MethodHead // use HEAD, because a GET of the event stream would never end
		}
		if isOpen {
			if w := serveWithAuth(closed, method, e.target(), ""); w.Code == 401 || w.Code == 403 {
				t.Errorf("%s: %d without a token, though it is for who has none", e.path, w.Code)
			}
			continue
		}
		for _, header := range wrong {
			before := b.changes.Load()
			if w := serveWithAuth(closed, method, e.target(), header); w.Code != 401 || w.Header().Get("WWW-Authenticate") == "" || b.changes.Load() != before {
				t.Errorf("%s %s with %q: %d %s, %d changes", method, e.path, header, w.Code, w.Body, b.changes.Load()-before)
			}
			if w := serveWithAuth(openRead, method, e.target(), header); (w.Code == 401) == isReader {
				t.Errorf("%s %s with %q, where reading is open: %d", method, e.path, header, w.Code)
			}
		}
		before := b.changes.Load()
		w := serveWithAuth(closed, method, e.target(), "Bearer "+readToken)
		switch {
		case isReader && (w.Code == 401 || w.Code == 403):
			t.Errorf("%s with a read token: %d", e.path, w.Code)
		case !isReader && (w.Code != 403 || b.changes.Load() != before || !strings.Contains(w.Body.String(), "the token is read-only")):
			t.Errorf("%s with a read token: %d %s, %d changes", e.path, w.Code, w.Body, b.changes.Load()-before)
		}
		for _, token := range []string{testToken, adminToken, oldAdmin} {
			before := b.changes.Load()
			w := serveWithAuth(closed, method, e.target(), "Bearer "+token)
			if w.Code == 401 || w.Code == 403 || !isReader && b.changes.Load() != before+1 {
				t.Errorf("%s with a token that may: %d %s, %d changes", e.path, w.Code, w.Body, b.changes.Load()-before)
			}
		}
		if isReader {
			continue
		}
		changing++
		for _, method := range []string{"GET", "HEAD", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "CONNECT"} {
			before := b.changes.Load()
			if w := serveWithAuth(closed, method, e.target(), "Bearer "+testToken); w.Code != 405 || b.changes.Load() != before {
				t.Errorf("%s %s: %d", method, e.path, w.Code)
			}
		}
	}
	if changing < 12 {
		t.Errorf("only %d endpoints that change something", changing)
	}
	for _, path := range append(slices.Clone(publicPaths), readPaths...) {
		if !seen[path] {
			t.Errorf("%s is in no route any more", path)
		}
	}
}

// Cross-site request forgery must change nothing. A foreign page can make a browser submit a form with cookies
// or saved passwords, but cannot set arbitrary headers. The server must reject such forms, and CORS preflight
// requests too.
func TestForeignForm(t *testing.T) {
	b := &fakeBackend{}
	s := guardedServer(t, b, Tokens{Admin: []string{adminToken}, Read: []string{readToken}})
	for _, e := range s.routes() {
		if slices.Contains(publicPaths, e.path) {
			continue
		}
		for _, kind := range []string{"application/x-www-form-urlencoded", "multipart/form-data; boundary=x", "text/plain"} {
			r := httptest.NewRequest(e.methods[0], e.target(), strings.NewReader("token="+adminToken+"&access_token="+adminToken+"&Authorization=Bearer+"+adminToken))
			r.Header.Set("Content-Type", kind)
			r.Header.Set("Origin", "https://evil.example")
			r.Header.Set("Sec-Fetch-Site", "cross-site")
			r.Header.Set("Cookie", "token="+adminToken+"; Authorization=Bearer "+adminToken)
			r.SetBasicAuth("lsnode", adminToken)
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, r)
			if w.Code != 401 {
				t.Errorf("%s %s as %s: %d", e.methods[0], e.path, kind, w.Code)
			}
		}
		for _, query := range []string{"&token=", "&access_token=", "&authorization=Bearer "} {
			target := strings.ReplaceAll(e.target()+query+adminToken, " ", "%20")
			if w := serveWithAuth(s, e.methods[0], target, ""); w.Code != 401 {
				t.Errorf("%s: %d: a token in the address is taken", target, w.Code)
			}
		}
		r := httptest.NewRequest("OPTIONS", e.target(), nil)
		r.Header.Set("Origin", "https://evil.example")
		r.Header.Set("Access-Control-Request-Method", e.methods[0])
		r.Header.Set("Access-Control-Request-Headers", "authorization")
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		for name := range w.Header() {
			if w.Code != 405 || strings.HasPrefix(name, "Access-Control-") {
				t.Errorf("preflight of %s: %d, %v", e.path, w.Code, w.Header())
			}
		}
	}
	if n := b.changes.Load(); n != 0 {
		t.Errorf("%d changes", n)
	}
}

// Replacing the tokens takes effect on a running server.
func TestAccessIsReplaced(t *testing.T) {
	b := &fakeBackend{}
	s := guardedServer(t, b, Tokens{Read: []string{readToken}})
	code := func(method, target, token string) int { return serveWithAuth(s, method, target, "Bearer "+token).Code }
	if got := code("POST", "/v1/pause", adminToken); got != 401 {
		t.Errorf("an admin token before it holds: %d", got)
	}
	s.cfg.Access.Set(Tokens{Admin: []string{adminToken}, Read: []string{"lsh1-the-next-one-for-reading"}})
	if a, b := code("POST", "/v1/pause", adminToken), code("GET", "/v1/status", readToken); a != 200 || b != 401 {
		t.Errorf("after a replacement: the new one %d, the old one %d", a, b)
	}
	s.cfg.Access.Set(Tokens{})
	if a, b := code("POST", "/v1/pause", adminToken), code("GET", "/v1/status", ""); a != 401 || b != 200 {
		t.Errorf("without any: admin %d, reading %d", a, b)
	}
}

func TestReadTokens(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	secret := "secret-of-that-file"
	admin := file("admin", "# since May\r\n"+secret+"\r\n\n  "+adminToken+"  \n")
	if got, err := ReadTokens(admin); err != nil || !slices.Equal(got, []string{secret, adminToken}) {
		t.Errorf("%q, %v", got, err)
	}
	for _, tt := range []struct{ name, text, want string }{
		{"empty", "\n# none\n", "has no token"},
		{"short", "good-token-of-enough\nsecret\n", ":2: the token has 6 characters, but must have 16 to 512"},
		{"words", secret + " " + secret, "white space"},
		{"binary", secret + "\x00", "is not UTF-8 text"},
		{"control", secret + "\x01", "white space or a non-ASCII character"},
		{"long", strings.Repeat(secret, 100), "the token has 1900 characters"},
		{"large", strings.Repeat(secret+"\n", maxTokenFile/len(secret)), "is larger than"},
	} {
		path := file(tt.name, tt.text)
		if got, err := ReadTokens(path); err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "secret") || got != nil {
			t.Errorf("%s: %q, %v", tt.name, got, err)
		}
	}
	if _, err := ReadTokens(filepath.Join(dir, "none")); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("no file: %v", err)
	}
	if _, err := LoadTokens(admin, file("both", readToken+"\n"+secret)); err == nil || !strings.Contains(err.Error(), "share a token") || strings.Contains(err.Error(), secret) {
		t.Errorf("one token in both: %v", err)
	}
	if got, err := LoadTokens(admin, file("read", readToken)); err != nil || len(got.Admin) != 2 || len(got.Read) != 1 {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := LoadTokens("", ""); err != nil || got.Admin != nil || got.Read != nil {
		t.Errorf("none: %v, %v", got, err)
	}
}

func TestEachTenantCanHaveAToken(t *testing.T) {
	var text strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&text, "%057d tenant%d:write\n", i, i)
	}
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if tokens, err := ReadSQLTokens(path); err != nil || len(tokens) != 5000 {
		t.Errorf("read %d tokens: %v", len(tokens), err)
	}
}
