package daemon

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// "lsnode once" runs a command, such as a migration, once per cluster. The test checks that:
//   - It works with more than state.MaxTaskDatabases databases.
//   - A stray file in the database directory does not block it.
//   - A second host reports success only after its replicas have the command's changes.
func TestOnceForManyTenants(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, testOnceForManyTenants)
}

func testOnceForManyTenants(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), DBDir: filepath.Join(dir, "db1"), AuditInterval: -1}
	testenv.Must(t, os.Mkdir(cfg.DBDir, 0o755))
	dbtest.CreateTable(t, filepath.Join(cfg.DBDir, "t0.db"))
	database, err := os.ReadFile(filepath.Join(cfg.DBDir, "t0.db"))
	testenv.Must(t, err)
	const tenants = state.MaxTaskDatabases + 2
	for i := range tenants {
		testenv.Must(t, os.WriteFile(filepath.Join(cfg.DBDir, fmt.Sprintf("t%d.db", i)), database, 0o644))
	}
	testenv.Must(t, os.WriteFile(filepath.Join(cfg.DBDir, "junk.db"), make([]byte, 8192), 0o644))
	first := start(t, cfg)
	serving := func(r *testNode, state api.State) func() bool {
		return func() bool {
			n := 0
			for _, db := range r.status().Databases {
				if db.State == state {
					n++
				}
			}
			return n == tenants
		}
	}
	first.waitFor("all databases", serving(first, api.StatePrimary))
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	at := func(r *testNode) *api.Client {
		return &api.Client{Address: strings.TrimPrefix(r.url, "http://"), HTTP: r.http, Token: strings.TrimSpace(string(token))}
	}
	cfg.Name, cfg.DataDir, cfg.DBDir = "n2", filepath.Join(dir, "n2"), filepath.Join(dir, "db2")
	cfg.Nonvoter, cfg.Token, cfg.Peers = true, at(first).Token, []string{first.peer()}
	testenv.Must(t, os.Mkdir(cfg.DBDir, 0o755))
	replica := start(t, cfg)
	replica.waitFor("all copies", serving(replica, api.StateStreaming))

	ask := api.Once{ID: "v1", Digest: "d", Command: "migrate"}
	var told []string
	err = at(first).Once(t.Context(), ask, func(step api.OnceStep) error {
		told = append(told, step.Step)
		if step.Step != api.OnceRun {
			return nil
		}
		dbtest.SQLite(t, filepath.Join(dir, "db1", "t7.db"), "INSERT INTO t VALUES(77)")
		_, err := at(first).EndOnce(t.Context(), api.OnceEnd{ID: ask.ID, Attempt: step.Attempt}, dbtest.Soon)
		return err
	})
	// The server closes the response stream after the callback reports its result, so io.EOF is expected.
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	testenv.Must(t, at(replica).Once(t.Context(), ask, func(step api.OnceStep) error {
		// The second node may not know yet that the command has finished, and may tell the client to wait.
		// Ignore those responses.
		if step.Step != api.OnceWaiting {
			told = append(told, step.Step)
		}
		return nil
	}))
	if got := strings.Join(told, " "); got != "run done" {
		t.Errorf("the hosts were told %s", got)
	}
	if got := dbtest.SQLite(t, filepath.Join(dir, "db2", "t7.db"), "SELECT count(*) FROM t WHERE a=77"); got != "1" {
		t.Errorf("the replica goes on with %s of the new rows", got)
	}
	ask.ID, ask.Databases = "v2", []string{"junk"}
	refused := ""
	testenv.Must(t, at(first).Once(t.Context(), ask, func(step api.OnceStep) error {
		refused = step.Text
		return nil
	}))
	if !strings.Contains(refused, "junk is not replicated") {
		t.Errorf("of a file that is no database it says %q", refused)
	}
}

// A database can be listed in the configuration before its file exists. A migration that runs under "lsnode
// once" may create that file. "lsnode once" must then wait until the new database is durable.
func TestOnceCreatesDatabase(t *testing.T) { virtualtest.Run(t, testOnceCreatesDatabase) }

func testOnceCreatesDatabase(t *testing.T) {
	for _, databases := range [][]string{{"app"}, nil} {
		dir := t.TempDir()
		path := filepath.Join(dir, "app.db")
		cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Name: "app", Path: path}}}
		r := start(t, cfg)
		r.waitFor("the unmade database", func() bool { return r.database("app").State == api.StateUnmade })
		token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
		testenv.Must(t, err)
		client := &api.Client{Address: strings.TrimPrefix(r.url, "http://"), HTTP: r.http, Token: strings.TrimSpace(string(token))}
		req := api.Once{ID: "v1", Digest: "d", Command: "migrate", Databases: databases}
		var last api.OnceStep
		var bookmarks map[string]string
		err = client.Once(t.Context(), req, func(step api.OnceStep) (err error) {
			if last = step; step.Step == api.OnceRun {
				dbtest.CreateTable(t, path)
				bookmarks, err = client.EndOnce(t.Context(), api.OnceEnd{ID: req.ID, Attempt: step.Attempt, Databases: databases}, dbtest.Soon)
			}
			return err
		})
		if bookmarks["app"] == "" {
			t.Errorf("--db %v: bookmarks %v, last step %+v, %v", databases, bookmarks, last, err)
		}
	}
}
