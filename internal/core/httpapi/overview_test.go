package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func TestHistoryJSON(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	b := &fakeBackend{history: api.History{Failovers: []api.Failover{{
		Epoch: 3, Primary: "n2", Was: "n1", Cause: "lost", At: at, OutageMS: 812.5, Timeline: []api.Step{{At: at, Step: "promoted", Text: "n2 is promoted"}},
		Candidates: []api.Candidate{{Node: "n2", Positions: map[string]string{"app": "1/0000000000000010"}}}, QuarantinedCommits: 2,
		Quarantined: []api.Quarantined{{Node: "n1", Database: "app", ID: "x", Commits: 2, Exact: true, Found: at}},
	}}}}
	const want = `{"failovers":[{"epoch":3,"primary":"n2","was":"n1","cause":"lost","at":"2026-01-02T03:04:05Z","outage_ms":812.5,` +
		`"timeline":[{"at":"2026-01-02T03:04:05Z","step":"promoted","text":"n2 is promoted"}],` +
		`"candidates":[{"node":"n2","positions":{"app":"1/0000000000000010"},"more":0}],"quarantined_commits":2,` +
		`"quarantined":[{"node":"n1","database":"app","id":"x","commits":2,"exact":true,"found":"2026-01-02T03:04:05Z"}]}]}` + "\n"
	if w := serveRequest(t, b, "GET", "/v1/history"); w.Code != 200 || w.Body.String() != want {
		t.Errorf("%d\n%swant\n%s", w.Code, w.Body, want)
	}
}

// The status page's script relies on empty lists being encoded as [], not null.
func TestOverviewHasNoNulls(t *testing.T) {
	const want = `{"status":{"cluster":"","node":"n1","id":"","role":"","epoch":0,"primary":"","nodes":[],"voters":{"may_fail":0},"databases":[],` +
		`"archive":{"url":"","state":"off","databases":[]},"guard":{"state":"off","pid":0,"restarts":0,"error":""},"disks":[],"token":{"key_id":""}},"nodes":[],"restorable":[]}` + "\n"
	if w := serveRequest(t, &fakeBackend{status: api.Status{Node: "n1"}}, "GET", "/v1/overview"); w.Code != 200 || w.Body.String() != want {
		t.Errorf("%d\n%swant\n%s", w.Code, w.Body, want)
	}
}

func TestPage(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte("page " + r.URL.Path)) })
	for _, tt := range []struct {
		page   http.Handler
		target string
		code   int
	}{
		{nil, "/", 404}, {page, "/", 200}, {page, "/web/page.js", 200}, {page, "/web/", 404}, {page, "/web/a/b", 404}, {page, "/index.html", 404},
	} {
		w := httptest.NewRecorder()
		New(Config{Backend: &fakeBackend{}, Page: tt.page}).Handler().ServeHTTP(w, httptest.NewRequest("GET", tt.target, nil))
		if w.Code != tt.code || tt.code == 200 && w.Body.String() != "page "+tt.target {
			t.Errorf("%s: %d %s", tt.target, w.Code, w.Body)
		}
	}
}
