package httpapi

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// tokenFile writes text to a new file and returns its path.
func tokenFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A token with the rule DATABASE:changes grants access to that database's change stream and to no other
// protected endpoint. A token with only SQL access is rejected by the change stream.
func TestChangesToken(t *testing.T) {
	const indexer, writer, other = "token-of-the-indexer", "token-of-an-sql-client", "token-for-other-databases"
	data, err := ReadSQLTokens(tokenFile(t, indexer+" app:changes\n"+writer+" *:write\n"+other+" shop--*:changes\n"))
	if err != nil {
		t.Fatal(err)
	}
	s := guardedServer(t, &fakeBackend{}, Tokens{Read: []string{readToken}, SQL: data})
	s.cfg.Changes, s.cfg.SQL = fakeChanges{}, &sqlNode{names: []string{"app"}}
	follow := func(database, token string) (int, string) {
		w := serveWithAuth(s, http.MethodGet, "/v1/events?changes="+database, "Bearer "+token)
		return w.Code, w.Body.String()
	}
	for token, want := range map[string]int{indexer: 200, writer: 401, other: 401, readToken: 401, "": 401} {
		if code, body := follow("app", token); code != want || strings.Contains(body, "event: change") != (want == 200) {
			t.Errorf("token %q: %d %.200s, want status %d", token, code, body, want)
		}
	}
	_, existing := follow("app", other)
	if code, missing := follow("nosuch", other); code != 401 || missing != existing {
		t.Errorf("the response reveals whether a database exists: %d %s and %s", code, missing, existing)
	}
	for _, e := range s.routes() {
		if e.auth == needNothing && !strings.Contains(e.path, "pipeline") && !strings.Contains(e.path, "cursor") {
			continue
		}
		if strings.HasPrefix(e.path, "/db/v") { // Skip paths that lack a database name. They respond with 404 regardless of the token.
			continue
		}
		target := strings.ReplaceAll(e.path, "{name}", "app")
		if !e.changes {
			target += "?changes=app"
		}
		if w := serveWithAuth(s, e.methods[0], target, "Bearer "+indexer); w.Code != 401 && w.Code != 403 {
			t.Errorf("%s: status %d, want the token to be rejected", target, w.Code)
		}
	}
}

// Token files may have a byte order mark, CRLF, tabs and comments. A # inside a token is part of it.
func TestTokenFileSyntax(t *testing.T) {
	const token = "a-token-with-a-#-inside"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(token+"\r\n", ""), "\x00") + "\x00"
	for _, text := range []string{token, utf16, "# for Ann\r" + token + "\r", "\uFEFF" + token + "\r\n", "\uFEFF# for Ann\n\t" + token + "\t# since May\n"} {
		path := tokenFile(t, text)
		if all, err := ReadTokens(path); err != nil || len(all) != 1 || all[0] != token {
			t.Errorf("ReadTokens(%q) = %q, %v", text, all, err)
		}
		if one, err := api.ReadToken(path); err != nil || one != token {
			t.Errorf("ReadToken(%q) = %q, %v", text, one, err)
		}
	}
	if _, err := api.ReadToken(tokenFile(t, token+"\n"+token)); err == nil || strings.Contains(err.Error(), token) {
		t.Errorf("two tokens: %v", err)
	}
	if _, err := ReadTokens(tokenFile(t, token+" app:changes")); err == nil || strings.Contains(err.Error(), token) {
		t.Errorf("a restricted token in a file of admin tokens: %v", err)
	}
}
