package daemon

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// testWebhook is a webhook that records the request bodies that it receives.
type testWebhook struct {
	mu     sync.Mutex
	bodies []string // guarded by mu
	status int      // HTTP status to respond with; guarded by mu
}

func (i *testWebhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.bodies = append(i.bodies, string(body))
	w.WriteHeader(i.status)
}

// count returns the number of requests whose body contains text.
func (i *testWebhook) count(text string) (n int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, body := range i.bodies {
		if strings.Contains(body, text) {
			n++
		}
	}
	return n
}

func (i *testWebhook) setStatus(status int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.status = status
}

// A node sends row changes to a webhook and reports how far it has got. After a restart it continues with the
// next unsent change. If the webhook responds with 410 Gone, the node retries after a configuration reload.
func TestChangesAreSent(t *testing.T) {
	t.Parallel()
	in := &testWebhook{status: 200}
	server := httptest.NewServer(in)
	t.Cleanup(server.Close)
	dir, reload := t.TempDir(), make(chan Config)
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	cfg := Config{
		Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, Changes: []string{"*"}, Reload: reload,
		ChangesTo: []string{"crm=" + server.URL + "/hidden#secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"},
	}
	receiver := func(r *testNode) api.ChangesReceiver {
		var st api.Status
		testenv.Must(t, json.Unmarshal([]byte(r.get("/v1/status")), &st))
		if len(st.Databases) != 1 || st.Databases[0].Changes == nil || len(st.Databases[0].Changes.Receivers) != 1 {
			return api.ChangesReceiver{}
		}
		return st.Databases[0].Changes.Receivers[0]
	}
	n1 := start(t, cfg)
	n1.waitFor("a place", func() bool { return receiver(n1).ID != "" })
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(4711)")
	n1.waitFor("a change", func() bool { return in.count(`"after":{"a":4711},"op":"c"`) == 1 })
	n1.waitFor("word of it", func() bool {
		return n1.metric(`lsnode_changes_sent_txid{database="app",receiver="crm"}`) == n1.metric(`lsnode_database_txid{database="app"}`)
	})
	if r := receiver(n1); r.Name != "crm" || r.URL != server.URL || r.Error != "" || strings.Contains(n1.get("/v1/status"), "hidden") {
		t.Errorf("%+v", r)
	}
	n1.stop()
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(4712)")
	n1 = start(t, cfg)
	n1.waitFor("the next change", func() bool { return in.count(`"after":{"a":4712},"op":"c"`) == 1 })
	if n := in.count(`"after":{"a":4711}`); n != 1 {
		t.Errorf("the first one was sent %d times", n)
	}
	in.setStatus(410)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(4713)")
	n1.waitFor("the end", func() bool { r := receiver(n1); return strings.Contains(r.Error, "410 Gone") && r.Since != "" })
	in.setStatus(200)
	reload <- cfg
	n1.waitFor("a new beginning", func() bool { return in.count(`"after":{"a":4713}`) == 2 && receiver(n1).Error == "" })
}

// A webhook receives a table's existing rows when a client requests a backfill. Unregistering and registering
// the database sends the rows again. In that case, a "begin" event first tells the webhook to discard its old
// data.
func TestSinkGetsExistingRows(t *testing.T) {
	t.Parallel()
	in := &testWebhook{status: 200}
	server := httptest.NewServer(in)
	t.Cleanup(server.Close)
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(4711)")
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, Changes: []string{"*"},
		ChangesTo: []string{"crm=" + server.URL + "#secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"}}
	n1 := start(t, cfg)
	n1.waitFor("a cursor", func() bool { return strings.Contains(n1.get("/v1/status"), `"id":"lsb1-`) })
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, api.TokenFile))
	testenv.Must(t, err)
	client := &api.Client{Address: strings.TrimPrefix(n1.url, "http://"), HTTP: n1.http, Token: strings.TrimSpace(string(token))}
	received := func(rows, begins int) func() bool {
		return func() bool { return in.count(`"after":{"a":4711}`) == rows && in.count(`"event":"begin"`) == begins }
	}
	if err := client.Backfill(t.Context(), "app", "crm", []string{"typo"}, dbtest.Soon); err == nil ||
		!strings.Contains(err.Error(), `no table "typo"`) {
		t.Errorf("backfill of an unknown table: %v", err)
	}
	testenv.Must(t, client.Backfill(t.Context(), "app", "crm", []string{"t"}, dbtest.Soon))
	n1.waitFor("the backfill", received(1, 0))
	testenv.Must(t, client.Unregister(t.Context(), "app", dbtest.Soon))
	n1.stop()
	n1 = start(t, cfg)
	client.Address = strings.TrimPrefix(n1.url, "http://")
	n1.waitFor("registration", func() bool { return client.Register(t.Context(), "app", path, dbtest.Soon) == nil })
	n1.waitFor("the reset", received(2, 1))
}
