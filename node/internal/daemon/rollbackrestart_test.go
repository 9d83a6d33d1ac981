package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// cachingHost is a node whose application and job worker read table t once, at their start.
type cachingHost struct {
	*testNode
	cfg Config
}

func startCachingHost(t *testing.T, cfg Config) *cachingHost {
	home := filepath.Dir(cfg.DataDir)
	command := func(name string) string {
		return fmt.Sprintf("sqlite3 -readonly %s 'SELECT group_concat(a) FROM t' >> %s/%s && exec sleep 600", cfg.Databases[0].Path, home, name)
	}
	cfg.Exec, cfg.ExecPrimary, cfg.ExecSupervise = command("application"), command("worker"), true
	h := &cachingHost{testNode: start(t, cfg), cfg: cfg}
	h.waitFor("the application", func() bool {
		n := h.node.Load()
		return n != nil && n.app.Status().State == api.ApplicationRunning
	})
	return h
}

// starts returns the rows that the named process has read at each of its starts.
func (h *cachingHost) starts(name string) []string {
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(h.cfg.DataDir), name))
	return strings.Fields(string(text))
}

// client returns an API client with the cluster token.
func (h *cachingHost) client() *api.Client {
	return &api.Client{Address: strings.TrimPrefix(h.url, "http://"), HTTP: h.http, Token: h.cfg.Token}
}

// undo commits a row to a database, and rolls that back.
func (h *cachingHost) undo(name, path string) api.RolledBack {
	h.t.Helper()
	n := h.node.Load()
	testenv.Must(h.t, n.Archived(h.t.Context(), name))
	to := api.Point{TXID: n.shared.TXLog.Last(name).TXID}
	dbtest.SQLite(h.t, path, "INSERT INTO t VALUES(2)")
	back, err := h.client().Rollback(h.t.Context(), name, to, false, time.Minute)
	testenv.Must(h.t, err)
	return back
}

func TestRestartAfterRollbackReadsTheRestoredRowsOnEveryHost(t *testing.T) {
	testenv.Extended(t, "restarts processes, which takes seconds")
	t.Parallel()
	k := newTestArchive(t)
	cfg := k.config()
	cfg.DBDir = t.TempDir()
	path, tenant := cfg.Databases[0].Path, filepath.Join(cfg.DBDir, "acme.db")
	dbtest.CreateTable(t, tenant)
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
	primary := startCachingHost(t, cfg)
	primary.waitFor("the job worker", func() bool { return len(primary.starts("worker")) > 0 })
	primary.waitServed("acme")
	cfg = k.config()
	cfg.Name, cfg.Peers, cfg.DBDir = "n2", []string{primary.peer()}, t.TempDir()
	follower := startCachingHost(t, cfg)
	starts := func() [][]string {
		return [][]string{primary.starts("application"), primary.starts("worker"), follower.starts("application")}
	}
	before := starts()

	if back := primary.undo("acme", tenant); !back.Tenant {
		t.Errorf("a tenant's rollback is reported as %+v", back)
	}
	back := primary.undo("app", path)
	if back.Tenant {
		t.Errorf("the rollback is reported as a tenant's: %+v", back)
	}

	// A replica that lacks the commit would give the new process the discarded rows again.
	n, followerID := primary.node.Load(), follower.node.Load().cluster.Self()
	future := n.shared.TXLog.Last("app")
	future.TXID += 100
	err := n.deployer.AwaitCommit(t.Context(), followerID, rollout.Commit{Database: "app", Bookmark: future.Bookmark(), Timeout: time.Millisecond})
	if err == nil || !strings.Contains(err.Error(), "the visible position is") {
		t.Errorf("for a commit that the replica lacks, AwaitCommit() = %v", err)
	}
	req := api.RestartApp{Database: "app", Bookmark: future.Bookmark(), Timeout: time.Millisecond}
	end, err := follower.client().RestartApp(t.Context(), req, func(api.RestartStep) {})
	if err != nil || !strings.Contains(end.Text, "nothing was restarted") {
		t.Errorf("for a commit that no host has, RestartApp() = %+v, %v", end, err)
	}

	req.Bookmark, req.Timeout = back.Bookmark, time.Minute
	if end, err := follower.client().RestartApp(t.Context(), req, func(api.RestartStep) {}); err != nil || end.Step != api.RestartDone {
		t.Fatalf("RestartApp() = %+v, %v", end, err)
	}
	for i, earlier := range before {
		primary.waitFor("the new process to read", func() bool { return len(starts()[i]) > len(earlier) })
		if got, want := starts()[i], append(earlier, "1"); !slices.Equal(got, want) {
			t.Errorf("process %d has read %q at its starts, want %q", i, got, want)
		}
	}
}
