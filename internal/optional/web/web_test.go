package web

import (
	"io/fs"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func get(t *testing.T, target string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest("GET", target, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	Handler().ServeHTTP(w, r)
	return w
}

func TestHandler(t *testing.T) {
	for _, tt := range []struct {
		target, kind, part string
		code               int
	}{
		{"/", "text/html; charset=utf-8", "<h1>lsnode</h1>", 200},
		{"/web/page.js", "text/javascript; charset=utf-8", "listen(", 200},
		{"/web/ask.js", "text/javascript; charset=utf-8", "Authorization", 200},
		{"/web/console.js", "text/javascript; charset=utf-8", "Lsnode-Read-Only", 200},
		{"/web/plot.js", "text/javascript; charset=utf-8", "drawLag", 200},
		{"/web/page.css", "text/css; charset=utf-8", "prefers-color-scheme: dark", 200},
		// Without this CSS rule, elements with the hidden attribute would still show their status icons.
		{"/web/page.css", "text/css; charset=utf-8", "[hidden] { display: none !important; }", 200},
		{"/web/page", "text/plain; charset=utf-8", "", 404},
		{"/web/..", "text/plain; charset=utf-8", "", 404},
		{"/web/", "text/plain; charset=utf-8", "", 404},
	} {
		w := get(t, tt.target)
		h := w.Header()
		if w.Code != tt.code || h.Get("Content-Type") != tt.kind || !strings.Contains(w.Body.String(), tt.part) {
			t.Errorf("%s: %d %s", tt.target, w.Code, h.Get("Content-Type"))
		}
		if tt.code == 200 && (!strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';") || h.Get("X-Content-Type-Options") != "nosniff") {
			t.Errorf("%s: headers %v", tt.target, h)
		}
		if again := get(t, tt.target, "If-None-Match", h.Get("ETag")); tt.code == 200 && (again.Code != 304 || again.Body.Len() != 0) {
			t.Errorf("%s again: %d, %d bytes", tt.target, again.Code, again.Body.Len())
		}
	}
}

// Every embedded file is served, and none loads external resources or uses a feature that is unsafe or
// forbidden by the Content-Security-Policy.
func TestFiles(t *testing.T) {
	forbidden := regexp.MustCompile(`https?://|@import|url\(|innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(|new Function|\son[a-z]+=|style="|<style|localStorage|sessionStorage|document\.cookie`)
	entries, err := fs.ReadDir(files, "page")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if contentTypes[e.Name()] == "" {
			t.Errorf("%s is not served", e.Name())
		}
		body, err := fs.ReadFile(files, "page/"+e.Name())
		if err != nil {
			t.Fatal(err)
		}
		// Exempt the SVG namespace, which looks like an external URL but is never fetched.
		text := strings.ReplaceAll(string(body), `"http://www.w3.org/2000/svg"`, "")
		if found := forbidden.FindString(text); found != "" {
			t.Errorf("%s has %q", e.Name(), found)
		}
	}
}

// The status page has a description for every state of the archive voter (an object store that casts the third
// vote in a two-host cluster).
func TestVoteStates(t *testing.T) {
	script := get(t, "/web/page.js").Body.String()
	for _, state := range []api.VoteState{api.VotePossible, api.VoteWaiting, api.VoteUnneeded, api.VoteReady, api.VoteNeeded, api.VoteUnreachable} {
		if !strings.Contains(script, "\n  "+string(state)+": \"") {
			t.Errorf("it has none for %q", state)
		}
	}
}
