package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// start starts the application with a fake node that reports status st.
func start(t *testing.T, st *status, peers map[string]string) (*application, *httptest.Server) {
	t.Helper()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/status" {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(st)
	}))
	t.Cleanup(node.Close)
	a := &application{notes: notes{path: filepath.Join(t.TempDir(), "app.db")}, node: node.URL, peers: peers}
	server := httptest.NewServer(a.handler())
	t.Cleanup(server.Close)
	return a, server
}

func post(t *testing.T, to, text string) int {
	t.Helper()
	resp, err := client.PostForm(to+"/notes", url.Values{"text": {text}})
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// A note posted to any node is written to the primary's database, and a follower's application never
// creates the replica file.
func TestNotesGoToThePrimary(t *testing.T) {
	first, second := &status{Node: "n1", Role: "primary", Primary: "n1"}, &status{Node: "n2", Role: "follower", Primary: "n1"}
	peers := map[string]string{}
	on1, server1 := start(t, first, peers)
	on2, server2 := start(t, second, peers)
	peers["n1"], peers["n2"] = server1.URL, server2.URL
	for i, to := range []string{server1.URL, server2.URL} {
		if code := post(t, to, fmt.Sprintf("note <%d>", i)); code != http.StatusSeeOther {
			t.Errorf("note %d: %d", i, code)
		}
	}
	count, list, err := on1.notes.read(t.Context(), 10, "")
	if err != nil || count != 2 || len(list) != 2 || list[0].Text != "note <1>" || list[1].Node != "n1" {
		t.Errorf("primary has %d: %+v, %v", count, list, err)
	}
	if count, list, err := on1.notes.read(t.Context(), 10, "note <0>"); err != nil || count != 2 || len(list) != 1 || list[0].ID != 1 {
		t.Errorf("of one text: %d, %+v, %v", count, list, err)
	}
	if count, _, err := on2.notes.read(t.Context(), 10, ""); err != nil || count != 0 {
		t.Errorf("follower has %d, %v", count, err)
	}
	if _, err := os.Stat(on2.notes.path); !os.IsNotExist(err) {
		t.Errorf("the follower's application has made a file: %v", err)
	}
	if code := post(t, server1.URL, " "); code != http.StatusBadRequest {
		t.Errorf("empty note: %d", code)
	}
	first.Role, first.Primary = "follower", "" // n1 is demoted, and there is no primary
	for _, to := range []string{server1.URL, server2.URL} {
		if code := post(t, to, "lost"); code != http.StatusServiceUnavailable {
			t.Errorf("without a primary: %d", code)
		}
	}
}

func TestParsePeers(t *testing.T) {
	got, err := parsePeers("n1=http://app1:8080,n2=http://app2:8080/")
	if want := map[string]string{"n1": "http://app1:8080", "n2": "http://app2:8080"}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	for _, text := range []string{"n1", "=http://x", "n1=app1:8080"} {
		if got, err := parsePeers(text); err == nil {
			t.Errorf("%q: %v", text, got)
		}
	}
}

// The page escapes HTML in notes and still shows them while the node is down.
func TestPage(t *testing.T) {
	a, server := start(t, &status{Node: "n1", Role: "primary", Primary: "n1"}, nil)
	if err := a.notes.add(t.Context(), "n1", "<script>"); err != nil {
		t.Fatal(err)
	}
	a.node = "http://127.0.0.1:1"
	resp := httptest.NewRecorder()
	a.handler().ServeHTTP(resp, httptest.NewRequest(http.MethodGet, "/", nil).WithContext(context.Background()))
	body := resp.Body.String()
	if resp.Code != http.StatusOK || !strings.Contains(body, "&lt;script&gt;") || strings.Contains(body, "<script>") || !strings.Contains(body, "1 notes") {
		t.Errorf("%d: %s", resp.Code, body)
	}
	if err := get(t.Context(), server.URL+"/healthz", nil); err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(a.notes.path, []byte("this is no database, and it is long enough to be taken for none"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := get(t.Context(), server.URL+"/healthz", nil); err == nil {
		t.Error("healthy with a file that is no database")
	}
}
