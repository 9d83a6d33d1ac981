package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// founders are hosts that bootstrap a cluster together.
type founders struct {
	t       *testing.T
	configs []Config
	nodes   []*Running
}

// startFounders starts one host per element of rows. Each host gets a copy of a database whose only row has the
// value 1. An element of 1 leaves that host's copy unchanged. Any other value is inserted as an extra row, so
// that the files differ.
func startFounders(t *testing.T, rows ...int) *founders {
	testenv.Extended(t, "starts real nodes")
	f, dir := &founders{t: t, nodes: make([]*Running, len(rows))}, t.TempDir()
	original := filepath.Join(dir, "app.db")
	dbtest.SQLite(t, original, "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
	var peers []string
	for range rows {
		peers = append(peers, freeAddress(t))
	}
	for i, row := range rows {
		name := fmt.Sprint("n", i)
		path := filepath.Join(dir, name, "app.db")
		testenv.Must(t, os.Mkdir(filepath.Dir(path), 0o755))
		if dbtest.Run(t, "cp", original, path); row != 1 {
			dbtest.SQLite(t, path, fmt.Sprintf("INSERT INTO t VALUES(%d)", row))
		}
		f.configs = append(f.configs, Config{Name: name, DataDir: filepath.Join(dir, name, "data"), Listen: peers[i],
			HTTP: "127.0.0.1:0", Databases: []Database{{Path: path}}, Peers: peers, Expect: len(rows),
			Token: "lsn1-" + strings.Repeat("a", 52), Guard: []string{}, AuditInterval: -1,
			Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))})
	}
	var starting sync.WaitGroup
	for i := range rows {
		starting.Go(func() { f.start(i) })
	}
	starting.Wait()
	t.Cleanup(func() {
		var stopping sync.WaitGroup
		for i := range rows {
			stopping.Go(func() { f.stop(i) })
		}
		stopping.Wait()
	})
	if t.Failed() {
		t.FailNow()
	}
	return f
}

func (f *founders) start(i int) {
	var err error
	if f.nodes[i], err = Start(context.WithoutCancel(virtualtest.Context(f.t)), f.configs[i]); err != nil {
		f.t.Error(err)
	}
}

func (f *founders) stop(i int) {
	if f.nodes[i] != nil {
		_ = f.nodes[i].Stop() // Ignore the error: the last nodes to stop have no node to hand over to.
		f.nodes[i] = nil
	}
}

func (f *founders) path(i int) string { return f.configs[i].Databases[0].Path }

// await waits until the database's status satisfies a condition on every running host.
func (f *founders) await(what string, is func(api.Database) bool) {
	f.t.Helper()
	end := time.Now().Add(dbtest.Soon)
	for _, n := range slices.DeleteFunc(slices.Clone(f.nodes), func(n *Running) bool { return n == nil }) {
		for !slices.ContainsFunc(n.Status(f.t.Context()).Databases, is) {
			if time.Sleep(20 * time.Millisecond); time.Now().After(end) {
				f.t.Fatalf("%s: %+v", what, n.Status(f.t.Context()))
			}
		}
	}
}

// awaitConflict waits until every host reports that the database files differ and that the operator must
// choose one. It checks that no host accepts writes.
func (f *founders) awaitConflict() {
	f.t.Helper()
	f.await("the choice", func(d api.Database) bool {
		return strings.Count(d.Error, "lsnode switchover --to n") == len(f.nodes) && strings.Contains(d.Error, "8192 bytes")
	})
	for i, n := range f.nodes {
		said, _ := exec.Command("sqlite3", f.path(i), "INSERT INTO t VALUES(9)").CombinedOutput()
		if role := n.Status(f.t.Context()).Role; role == api.RolePrimary || !strings.Contains(string(said), "locked") {
			f.t.Errorf("n%d is %s, and a write there says %q", i, role, said)
		}
	}
}

// choose resolves a conflict between the hosts' initial database files by making host i primary, so that its
// file wins. It then checks the rows on every host, and how many losing files were renamed to *.replaced-*.
func (f *founders) choose(i int, rows string, renamed int) {
	f.t.Helper()
	client, err := api.LocalClient(f.configs[0].DataDir)
	testenv.Must(f.t, err)
	client.Token, client.HTTP = f.configs[0].Token, virtualtest.HTTPClient(f.t)
	_, err = client.Switchover(f.t.Context(), f.configs[i].Name, dbtest.Soon)
	testenv.Must(f.t, err)
	f.wantEverywhere(rows, renamed)
}

func (f *founders) wantEverywhere(rows string, renamed int) {
	f.t.Helper()
	f.await("replication", func(d api.Database) bool { return d.State.Served() && d.Quarantined == 0 })
	for i := range f.nodes {
		dbtest.WantRows(f.t, f.path(i), rows)
		aside, err := filepath.Glob(f.path(i) + ".replaced-*[0-9]")
		testenv.Must(f.t, err)
		renamed -= len(aside)
	}
	if renamed != 0 {
		f.t.Errorf("%d files too few were renamed", renamed)
	}
}

func TestBootstrapWithEqualFiles(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		startFounders(t, 1, 1, 1).wantEverywhere("1", 0)
	})
}

// If two hosts start with equal database files and the third with a different one, the cluster waits for the
// operator to choose a file. It keeps waiting while the third host is down, even if another host restarts.
func TestBootstrapWithDifferentFiles(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		f := startFounders(t, 1, 1, 2)
		f.awaitConflict()
		// The other two hosts are a majority only once all three vote.
		for _, n := range f.nodes {
			(&testNode{t: t}).waitFor("three voters", func() bool {
				return !slices.ContainsFunc(n.Status(t.Context()).Nodes, func(m api.Node) bool { return !m.Voter })
			})
		}
		f.stop(2)
		f.stop(1)
		f.start(1)
		f.await("the absent host", func(d api.Database) bool { return strings.Contains(d.Error, "node n2: ") })
		f.start(2)
		f.awaitConflict()
		f.choose(2, "1 2", 2)
	})
}

// If two hosts bootstrap a cluster with different database files, the operator chooses which file the cluster
// uses. The choice works whether or not the chosen host is already the primary.
func TestBootstrapChoiceOfTwo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, primary := range []bool{true, false} {
			f := startFounders(t, 2, 3)
			f.awaitConflict()
			i := 0
			if (f.nodes[1].Status(t.Context()).Primary == "n1") == primary {
				i = 1
			}
			f.choose(i, fmt.Sprint("1 ", i+2), 1)
		}
	})
}
