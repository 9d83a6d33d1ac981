package sqlparity

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var onlySeed = flag.Uint64("seed", 0, "run only this seed")

// TestMain lets the test binary act as the application that creates the cluster's databases.
func TestMain(m *testing.M) {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

// entryPoint is one way to send SQL to a node. Each entry point is tested on its own database, which is named
// after it.
type entryPoint struct {
	name   string
	run    func(client, unit) outcome
	single bool // accepts only one statement at a time
}

var entryPoints = []entryPoint{
	{"file", client.file, false},
	{"terminal", client.terminal, false},
	{"exec", client.exec, true},
	{"pipeline", client.pipeline, false},
	{"cursor", client.cursor, false},
	{"v1execute", client.v1Execute, true},
	{"v1batch", client.v1Batch, false},
	{"statements", client.statements, false},
}

func seeds() []uint64 {
	if *onlySeed != 0 {
		return []uint64{*onlySeed}
	}
	all := []uint64{1}
	for os.Getenv("LSNODE_LONG") == "1" && len(all) < 40 {
		all = append(all, rand.Uint64())
	}
	return all
}

// needFeatures skips the test unless both SQLite builds have the features that the scripts use. The nodes are
// built with the same tags as this test.
func needFeatures(t *testing.T) {
	const probe = "CREATE VIRTUAL TABLE f USING fts5(x); CREATE TABLE t AS SELECT sqrt(4)"
	db, err := sql.Open("sqlite3", ":memory:")
	testenv.Must(t, err)
	defer db.Close()
	if _, err := db.Exec(probe); err != nil {
		testenv.Missing(t, testenv.Tools, "needs -tags sqlite_fts5,sqlite_math_functions: %v", err)
	}
	if out, err := exec.Command("sqlite3", "-bail", ":memory:", probe).CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Tools, "needs a sqlite3 shell with FTS5 and math functions: %s", out)
	}
}

// startCluster starts a cluster whose first node is the primary, and returns it with its token. It creates a separate
// database for each way of sending SQL that the tests cover.
func startCluster(t *testing.T, o testcluster.Options) (_ *testcluster.Cluster, token string) {
	testenv.Extended(t, "starts a cluster")
	testenv.Tool(t, "sqlite3")
	o.Dir, o.Accounts, o.Databases = t.TempDir(), 2, []string{interleavedDatabase}
	// The one-minute --sql-idle and --sql-time limits keep lsnode from aborting transactions on a slow machine.
	o.Args = []string{"--extension", "--timing", "wan", "--sql-idle", "1m", "--sql-time", "1m"}
	for _, e := range entryPoints {
		o.Databases = append(o.Databases, e.name)
	}
	var err error
	o.Binary, err = testcluster.Build(t.Context(), "../..")
	testenv.Must(t, err)
	o.Apps, err = app.Self()
	testenv.Must(t, err)
	c, err := testcluster.New(o)
	testenv.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs(2 << 10))
		}
		testenv.Must(t, c.Close())
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testenv.Must(t, c.Start(ctx))
	token, err = api.ReadToken(filepath.Join(c.Nodes[0].DataDir, api.TokenFile))
	testenv.Must(t, err)
	return c, token
}

func TestSameAsSQLite(t *testing.T) {
	t.Parallel()
	needFeatures(t)
	cluster, token := startCluster(t, testcluster.Options{Size: 2})
	primary, follower := cluster.Nodes[0], cluster.Nodes[1]
	library := filepath.Join(cluster.Dir, "lsnode.so")
	_, err := primary.Exec(t.Context(), "extension", "-o", library)
	testenv.Must(t, err)
	all := seeds()
	t.Run(interleavedDatabase, func(t *testing.T) {
		t.Parallel()
		via := func(t *testing.T, n *testcluster.Node) client {
			return client{t: t, node: n, database: interleavedDatabase, token: token}
		}
		checkDataVersion(via(t, primary), via(t, follower))
		for _, seed := range all {
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { checkInterleaved(via(t, primary), via(t, follower), seed) })
		}
		checkRebuild(via(t, follower))
		checkLongBatch(via(t, follower))
	})
	for _, e := range entryPoints {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			for _, seed := range all {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
					checkScript(client{t: t, node: follower, database: e.name, token: token, library: library}, e, seed)
				})
			}
			if _, err := primary.Run(t.Context(), "verify", e.name); err != nil {
				t.Error(err)
			}
		})
	}
}

// checkScript generates a script from seed, and runs it both in the sqlite3 shell and through the entry point
// e. It compares the outcomes of each group of statements. At the end, it compares the shell's database with
// the follower's replica and with a dump of that replica.
func checkScript(c client, e entryPoint, seed uint64) {
	t := c.t
	g := generator{rand.New(rand.NewPCG(seed, 0)), fmt.Sprintf("s%x_", seed)}
	// Enable foreign keys in the reference sqlite3 shell, because lsnode enables them by default.
	//
	// The "exec" entry point, the SQL function lsnode_exec, uses the setting of the calling connection. Test it
	// both ways: turn foreign keys off if the seed is odd.
	c.setup = "PRAGMA foreign_keys=ON;"
	if e.name == "exec" && seed%2 == 1 {
		c.setup = ""
	}
	reference := filepath.Join(t.TempDir(), "reference.db")
	for _, u := range g.script(40, e.single) {
		want := runShell(t, reference, "PRAGMA synchronous=OFF;"+c.setup, u)
		switch {
		case e.name == "exec":
			want = asExec(u, want)
		case e.name == "terminal" && want.failure != "":
			// An interactive shell continues after an error, so send nothing after the failing statement.
			u = u[:len(want.results)+1]
		}
		got := e.run(c, u)
		if e.name == "terminal" && want.failure == "" && len(got.results) == len(u) {
			// The terminal test helper cannot separate error messages from other output, so it puts the whole
			// screen in got.failure. Every statement succeeded here, so clear that field.
			got.failure = ""
		}
		if difference := compare(u, got, want, e.name != "exec"); difference != "" {
			t.Fatalf("%.3000s\nin\n%.3000s", difference, u.text())
		}
	}

	want := runShell(t, reference, "", g.contents())
	if want.failure != "" {
		t.Fatal(want.failure)
	}
	_, dump := c.request("dump", nil)
	loaded := filepath.Join(t.TempDir(), "loaded.db")
	load := exec.CommandContext(t.Context(), "sqlite3", "-bail", loaded)
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("load the dump: %v: %.2000s", err, out)
	}
	for _, path := range []string{c.node.DB(c.database), loaded} {
		if difference := compare(g.contents(), runShell(t, path, "", g.contents()), want, false); difference != "" {
			t.Errorf("final state of %s: %.3000s", filepath.Base(path), difference)
		}
	}
}

// compare describes the first difference between the actual and the expected outcome of a group of statements.
// It returns "" if there is none. If the counts argument is true, it also compares the numbers of changed rows.
func compare(u unit, got, want outcome, counts bool) string {
	if (got.failure == "") != (want.failure == "") || !strings.Contains(got.failure, want.failure) || len(got.results) != len(want.results) {
		return fmt.Sprintf("got %d results and error %q, want %d and %q", len(got.results), got.failure, len(want.results), want.failure)
	}
	for i, w := range want.results {
		g := got.results[i]
		if counts && u[i].changesRows() && g.changed != w.changed {
			return fmt.Sprintf("statement %d changed %d rows, want %d", i+1, g.changed, w.changed)
		}
		if len(g.rows) != len(w.rows) {
			return fmt.Sprintf("statement %d returned %d rows, want %d", i+1, len(g.rows), len(w.rows))
		}
		for r, row := range w.rows {
			for column, v := range row {
				if len(g.rows[r]) != len(row) || !sameValue(g.rows[r][column], v) {
					return fmt.Sprintf("statement %d, row %d, column %d: got %#v, want %#v", i+1, r+1, column+1, g.rows[r], row)
				}
			}
		}
	}
	return ""
}

// anything is an expected value that matches every value.
type anything struct{}

func sameValue(got, want any) bool {
	if number, ok := got.(json.Number); ok {
		if _, isReal := want.(float64); isReal {
			got, _ = number.Float64() // an overflow yields infinity, as intended
		} else if n, err := number.Int64(); err == nil {
			got = n
		}
	}
	return want == (anything{}) || reflect.DeepEqual(got, want)
}
