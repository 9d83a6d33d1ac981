package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// sqlNode is a fake node with the named databases. It records the last SQL request.
type sqlNode struct {
	Backend
	names       []string
	lastRequest *SQLRequest
	err         error
}

func (n *sqlNode) Status(context.Context) (s api.Status) {
	for _, name := range n.names {
		s.Databases = append(s.Databases, api.Database{Name: name})
	}
	return s
}

func (n *sqlNode) Do(_ context.Context, q SQLRequest) (SQLAnswer, error) {
	n.lastRequest = &q
	return SQLAnswer{Body: []byte(`{"results":[]}`), At: walstream.Position{Epoch: 1, TXID: 7}}, n.err
}

const sqlClusterToken = "lsn1-the-token-of-the-cluster"

// sqlServer creates an HTTP handler whose SQL token file contains the tokens argument. It returns a function
// that posts an empty list of SQL requests to that handler.
func sqlServer(t *testing.T, n *sqlNode, tokens string) func(path, token string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	file := filepath.Join(t.TempDir(), "sql")
	if err := os.WriteFile(file, []byte(tokens), 0o600); err != nil {
		t.Fatal(err)
	}
	read, err := ReadSQLTokens(file)
	if err != nil {
		t.Fatal(err)
	}
	access := new(Access)
	access.Set(Tokens{Admin: []string{"an-admin-token-of-the-node"}, SQL: read})
	handler := New(Config{Backend: n, SQL: n, Access: access, Tokens: func() []string { return []string{sqlClusterToken} }}).Handler()
	return func(path, token string, header ...string) *httptest.ResponseRecorder {
		n.lastRequest = nil
		r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(`{"requests":[]}`))
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		return w
	}
}

// An SQL token grants exactly the access that its line in the token file lists. Admin tokens and unknown tokens
// grant no SQL access.
func TestSQLTokens(t *testing.T) {
	n := &sqlNode{names: []string{"app", "shop--a", "shop--b"}}
	post := sqlServer(t, n, "# for the shop\nwriter-of-the-application app:write\nreader-of-the-whole-shop shop--*:read shop--b:write\n")
	for _, tt := range []struct {
		path, token string
		// want is the database name and the write permission that reach the backend, such as "app true". If the
		// request is rejected, want is the HTTP status code.
		want string
	}{
		{"/db/app/v2/pipeline", "writer-of-the-application", "app true"},
		{"/v2/pipeline", "writer-of-the-application", "app true"},
		{"/db/shop--a/v2/pipeline", "writer-of-the-application", "403"},
		{"/db/shop--a/v3/pipeline", "reader-of-the-whole-shop", "shop--a false"},
		{"/db/shop--b/v3/pipeline", "reader-of-the-whole-shop", "shop--b true"},
		// The path names no database and the token grants access to several, so the request is ambiguous.
		{"/v3/pipeline", "reader-of-the-whole-shop", "404"},
		// This token may read every database that matches "shop--*". This node has no database "shop--c", but
		// it accepts the request because the primary may have one.
		{"/db/shop--c/v3/pipeline", "reader-of-the-whole-shop", "shop--c false"},
		{"/db/app/v3/pipeline", sqlClusterToken, "app true"},
		{"/db/app/v3/pipeline", "an-admin-token-of-the-node", "403"},
		{"/db/app/v3/pipeline", "no-such-token-anywhere", "403"},
		{"/db/app/v3/pipeline", "", "401"},
	} {
		w := post(tt.path, tt.token)
		got := fmt.Sprint(w.Code)
		if n.lastRequest != nil {
			got = fmt.Sprint(n.lastRequest.Database, " ", n.lastRequest.Write)
		}
		if got != tt.want {
			t.Errorf("%s with %q: %s, want %s: %s", tt.path, tt.token, got, tt.want, w.Body)
		}
	}
	if post("/db/app/v3/pipeline", sqlClusterToken, httpwire.HeaderReadOnly, "1"); n.lastRequest.Write {
		t.Error("who asks to read only may write")
	}
}

func TestSQLTokenFiles(t *testing.T) {
	for text, want := range map[string]string{
		"": "",
		"\uFEFF# a\r\na-token-that-is-long-enough\tapp:read\t# b\r\n":             "",
		"a-token-that-is-long-enough app:read another-long-enough-token":          "field 3",
		"a-token-that-is-long-enough app:readanother-long-enough-token app:write": "field 2",
		"a-token-that-is-long-enough # app:read":                                  "grants no access",
		"a-token-that-is-long-enough":                                             "grants no access",
		"a-token-that-is-long-enough app":                                         "DATABASE:read",
		"a-token-that-is-long-enough app:admin":                                   "DATABASE:read",
		"a-token-that-is-long-enough [:read":                                      "DATABASE:read",
		"short app:read":                                                          "5 characters",
		"a-token-that-is-long-enough app:write ":                                  "",
	} {
		file := filepath.Join(t.TempDir(), "sql")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadSQLTokens(file)
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "long-enough")) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

// The headers and the path of an SQL request set its options. An error response has the error text in both its
// "error" and "message" fields.
func TestSQLRequests(t *testing.T) {
	n := &sqlNode{names: []string{"app"}}
	post := sqlServer(t, n, "writer-of-the-application app:write\n")
	at := walstream.Position{Epoch: 1, TXID: 7}
	w := post("/db/app/v3/pipeline", sqlClusterToken, httpwire.HeaderCommit, "archive", httpwire.HeaderBookmark, at.Bookmark(), httpwire.HeaderTime, "1m")
	if w.Code != http.StatusOK || w.Header().Get(httpwire.HeaderBookmark) != at.Bookmark() || !n.lastRequest.Archived || n.lastRequest.Seen != at || n.lastRequest.Time != time.Minute {
		t.Errorf("%d %v: asked %+v", w.Code, w.Header(), n.lastRequest)
	}
	for path, form := range map[string]hrana.Form{"/v2/pipeline": hrana.FormPipeline, "/v3/cursor": hrana.FormCursor, "/db/app/v3/cursor": hrana.FormCursor} {
		if w := post(path, "writer-of-the-application"); w.Code != http.StatusOK || n.lastRequest.Form != form || n.lastRequest.Database != "app" {
			t.Errorf("%s: %d, asked %+v", path, w.Code, n.lastRequest)
		}
		if w := post(path, ""); w.Code != http.StatusUnauthorized {
			t.Errorf("%s without a token: %d", path, w.Code)
		}
	}
	for _, header := range [][]string{{httpwire.HeaderCommit, "all"}, {httpwire.HeaderBookmark, "x"}, {httpwire.HeaderTime, "-1s"}, {httpwire.HeaderTime, "2000h"}} {
		if w := post("/db/app/v3/pipeline", sqlClusterToken, header...); w.Code != http.StatusBadRequest {
			t.Errorf("%v: %d", header, w.Code)
		}
	}
	if w := post("/db/app/v3/pipeline", "writer-of-the-application", httpwire.HeaderTime, "1m"); w.Code != http.StatusForbidden {
		t.Errorf("a client keeps the primary's writers waiting for a minute: %d", w.Code)
	}
	n.err = &api.SQLError{Status: http.StatusServiceUnavailable, Code: "NO_PRIMARY", Message: "try again"}
	w = post("/db/app/v3/pipeline", sqlClusterToken)
	if want := `{"code":"NO_PRIMARY","error":"try again","message":"try again"}` + "\n"; w.Body.String() != want || w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") == "" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
