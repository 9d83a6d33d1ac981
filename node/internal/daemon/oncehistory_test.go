package daemon

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// everyDeploy is the release for which callOnce passes --every-deploy.
const everyDeploy = "tracked"

// callOnce sends a request for the release id to a node, and returns the last step. If the node tells it to run the command,
// callOnce calls migrate, and reports success if that returns true.
func callOnce(t *testing.T, r *testNode, id string, migrate func() bool) (last api.OnceStep) {
	t.Helper()
	r.waitFor("a serving node", func() bool { return r.node.Load() != nil })
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), dbtest.Soon)
	defer cancel()
	n := r.node.Load()
	req := api.Once{ID: id, Digest: "d", Command: "migrate " + id, EveryDeploy: id == everyDeploy, Dir: "/app"}
	err := n.Once(ctx, req, func(step api.OnceStep) error {
		if last = step; step.Step != api.OnceRun {
			return nil
		}
		if migrate != nil && migrate() {
			_, err := n.EndOnce(ctx, api.OnceEnd{ID: id, Attempt: step.Attempt})
			return err
		}
		return io.EOF
	})
	if err != nil && !errors.Is(err, io.EOF) {
		t.Fatalf("once %s: %v; last step %+v", id, err, last)
	}
	return last
}

// A rollback and a disaster recovery leave each migration applied exactly once. The archive is encrypted and has
// two destinations, of which the first holds a damaged record.
func TestOnceFollowsTheDatabase(t *testing.T) { virtualtest.Run(t, testOnceFollowsTheDatabase) }

func testOnceFollowsTheDatabase(t *testing.T) {
	testenv.Extended(t, "recovers a cluster from its archive")
	dir := t.TempDir()
	path, key := filepath.Join(dir, "app.db"), filepath.Join(dir, "key")
	recipients, _, err := sealed.EnsureKey(key)
	testenv.Must(t, err)
	dbtest.CreateTable(t, path)
	cfg := Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Archive: "file://" + filepath.Join(dir, "a"), ArchiveAlso: []string{"file://" + filepath.Join(dir, "b")},
		ArchiveRecipients: recipients, ArchiveIdentities: []string{key}}
	r := start(t, cfg)
	migrate := func() bool {
		return dbtest.SQLite(t, path, "PRAGMA busy_timeout=30000; INSERT INTO t VALUES(77)") != ""
	}
	wantOnce := func(when string) {
		t.Helper()
		callOnce(t, r, "v1", migrate)
		if got := dbtest.SQLite(t, path, "SELECT count(*) FROM t WHERE a=77"); got != "1" {
			t.Fatalf("%s, the migration is applied %s times", when, got)
		}
	}
	rollBack := func(to string) (back api.RolledBack) {
		t.Helper()
		// A finished release is reported as done before the node becomes primary.
		r.waitFor("the primary", func() bool { return r.state("app") == api.StatePrimary })
		var point api.Point
		testenv.Must(t, point.TXID.UnmarshalText([]byte(to)))
		back, err := r.node.Load().Rollback(t.Context(), "app", point, false)
		testenv.Must(t, err)
		return back
	}
	before := callOnce(t, r, "v1", migrate).Points["app"]
	back := rollBack(before)
	if u := back.Undone; u == nil || len(u.Tasks) != 1 || u.Tasks[0].Command != "migrate v1" || u.Tasks[0].Partly {
		t.Errorf("the rollback undoes %+v", u)
	}
	rollBack(back.From)
	wantOnce("after an undone rollback")
	rollBack(before)
	wantOnce("after a rollback")

	// The last record that reaches the archive shows v2 as begun.
	var record []byte
	callOnce(t, r, "v2", func() bool {
		record, err = os.ReadFile(filepath.Join(dir, "b", layout.TasksKey))
		return true
	})
	testenv.Must(t, err)
	if !strings.HasPrefix(string(record), "age-encryption.org") {
		t.Error("the record is not encrypted")
	}
	token, err := os.ReadFile(filepath.Join(cfg.DataDir, "cluster.token"))
	testenv.Must(t, err)
	r.stop()
	testenv.Must(t, os.RemoveAll(filepath.Join(dir, "a", layout.TasksKey))) // as advised for a damaged record
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "b", layout.TasksKey), record, 0o600))
	path = filepath.Join(dir, "restored.db")
	cfg.DataDir, cfg.Databases = filepath.Join(dir, "new"), []Database{{Name: "app", Path: path}}
	cfg.Token = strings.TrimSpace(string(token))
	r = start(t, cfg)
	wantOnce("after a disaster recovery")
	if step := callOnce(t, r, "v2", nil); step.Step != api.OnceFailed || !strings.Contains(step.Text, "does not show that it finished") {
		t.Errorf("an unfinished migration gets %+v", step)
	}
	testenv.Must(t, r.node.Load().archives().FlushTasks(t.Context()))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "a", layout.TasksKey), record[:len(record)-1], 0o600))
	rollBack(before)
	testenv.Must(t, r.node.Load().archives().FlushTasks(t.Context())) // the rollback's record replaces the damaged one
	wantOnce("after a rollback past the recovery")
}

// A node that restarts while the primary is down reports a finished release as done.
func TestOnceAfterRestartWithoutQuorum(t *testing.T) {
	virtualtest.Run(t, testOnceAfterRestartWithoutQuorum)
}

func testOnceAfterRestartWithoutQuorum(t *testing.T) {
	testenv.Extended(t, "waits for an election that cannot succeed")
	dir := t.TempDir()
	n1, path := startPrimary(t, dir)
	callOnce(t, n1, "v1", func() bool { return dbtest.SQLite(t, path, "INSERT INTO t VALUES(77)") == "" })
	n2 := startNonvoter(t, dir, n1)
	callOnce(t, n2, "v1", nil)
	n2.stop()
	n1.stop()
	n2 = start(t, Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Nonvoter: true})
	if step := callOnce(t, n2, "v1", nil); step.Step != api.OnceDone {
		t.Errorf("the last step is %+v", step)
	}
}

func TestEveryDeployRunsAfterRestartApp(t *testing.T) {
	testenv.Extended(t, "waits for a restarted application to settle")
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	r := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Exec: "exec sleep 600"})
	runs := 0
	for deploys := 1; deploys <= 2; deploys++ {
		for range 2 {
			callOnce(t, r, everyDeploy, func() bool { runs++; return true })
		}
		if runs != deploys {
			t.Fatalf("%d runs after %d deploys", runs, deploys)
		}
		if end := r.node.Load().RestartApp(t.Context(), api.RestartApp{Timeout: dbtest.Soon}, func(api.RestartStep) {}); end.Step != api.RestartDone {
			t.Fatalf("restart-app: %+v", end)
		}
	}
}
