package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// cachingHost is a node whose application and job worker read table t once, at their start.
type cachingHost struct {
	*testNode
	cfg      Config
	nextExec atomic.Pointer[string] // replaces Exec at the next deploy
}

func startCachingHost(t *testing.T, cfg Config) *cachingHost {
	home := filepath.Dir(cfg.DataDir)
	command := func(name string) string {
		return fmt.Sprintf("[ ! -e %[1]s/broken ] && sqlite3 -readonly %[2]s 'SELECT group_concat(a) FROM t' >> %[1]s/%[3]s && exec sleep 600",
			home, cfg.Databases[0].Path, name)
	}
	cfg.Exec, cfg.ExecPrimary, cfg.ExecSupervise = command("application"), command("worker"), true
	h := &cachingHost{cfg: cfg}
	cfg.Reread = func() (Config, error) {
		next := h.cfg
		if exec := h.nextExec.Load(); exec != nil {
			next.Exec = *exec
		}
		return next, nil
	}
	h.testNode = start(t, cfg)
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

// undo commits sql to a database, and rolls that back as the command does.
func (h *cachingHost) undo(name, path, sql string) *api.RollbackRestart {
	h.t.Helper()
	n := h.node.Load()
	testenv.Must(h.t, n.Archived(h.t.Context(), name))
	to := api.Point{TXID: n.shared.TXLog.Last(name).TXID}
	dbtest.SQLite(h.t, path, sql)
	return h.rollBack(name, to)
}

func (h *cachingHost) rollBack(name string, to api.Point) *api.RollbackRestart {
	h.t.Helper()
	client := &api.Client{Address: strings.TrimPrefix(h.url, "http://"), HTTP: h.http, Token: h.cfg.Token}
	back, err := client.RollbackAndRestart(h.t.Context(), name, to, time.Minute)
	testenv.Must(h.t, err)
	return back.Restart
}

func newCachingPrimary(t *testing.T, change func(*Config)) (*testArchive, *cachingHost) {
	testenv.Extended(t, "restarts processes, which takes seconds")
	t.Parallel()
	k := newTestArchive(t)
	cfg := k.config()
	change(&cfg)
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES(1)")
	h := startCachingHost(t, cfg)
	h.waitFor("the job worker", func() bool { return len(h.starts("worker")) > 0 })
	return k, h
}

func TestRollbackRestartsEveryHostWithoutADeploy(t *testing.T) {
	k, primary := newCachingPrimary(t, func(*Config) {})
	cfg := k.config()
	cfg.Name, cfg.Peers = "n2", []string{primary.peer()}
	follower := startCachingHost(t, cfg)
	primary.nextExec.Store(new("exit 1")) // only a deploy reads it
	before := [][]string{primary.starts("application"), primary.starts("worker"), follower.starts("application")}

	path := primary.cfg.Databases[0].Path
	if got := primary.undo("app", path, "INSERT INTO t VALUES(2)"); got == nil || !slices.Equal(got.Nodes, []string{"n1", "n2"}) {
		t.Fatalf("the restart is %+v, want one on both hosts", got)
	}
	for i, got := range [][]string{primary.starts("application"), primary.starts("worker"), follower.starts("application")} {
		if want := append(before[i], "1"); !slices.Equal(got, want) {
			t.Errorf("process %d has read %q at its starts, want %q", i, got, want)
		}
	}
	if primary.node.Load().app.Deployed() != nil {
		t.Error("the restart counts as a deploy")
	}

	// A replica that cannot show the rollback would give the new process the discarded rows again.
	unknown := walstream.Position{Epoch: primary.node.Load().shared.TXLog.Last("app").Epoch + 1, TXID: 99, Checksum: walstream.ChecksumFlag}
	done, err := primary.node.Load().deployer.Refresh(t.Context(), follower.node.Load().cluster.Self(),
		rollout.Refresh{Database: "app", Bookmark: unknown.Bookmark()})
	if err != nil || !strings.Contains(done.Omitted, "has not reached that replica") {
		t.Errorf("for a commit that the replica lacks, Refresh() = %+v, %v", done, err)
	}

	primary.stopMayFail = true // it may report the status of its failing application
	testenv.Must(t, os.WriteFile(filepath.Join(filepath.Dir(path), "broken"), nil, 0o600))
	got := primary.undo("app", path, "INSERT INTO t VALUES(3)")
	if got == nil || !strings.Contains(got.Error, "n1: the application exited") || !strings.HasSuffix(got.Error, "not restarted: n2") {
		t.Errorf("with a failing application, the restart is %+v", got)
	}
}

func TestRollbackRestartsNothingIfItReachesBackBeforeTheLastStart(t *testing.T) {
	_, h := newCachingPrimary(t, func(*Config) {})
	n, path := h.node.Load(), h.cfg.Databases[0].Path
	testenv.Must(t, n.Archived(t.Context(), "app"))
	good := api.Point{TXID: n.shared.TXLog.Last("app").TXID}
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
	h.waitFor("the commit's capture", func() bool { return n.shared.TXLog.Last("app").TXID > good.TXID })
	h.undo("app", path, "INSERT INTO t VALUES(3)")
	if got := h.rollBack("app", good); got == nil || len(got.Nodes) != 1 {
		t.Fatalf("after the restart of an earlier rollback, the restart is %+v, want another one", got)
	}

	testenv.Must(t, n.Archived(t.Context(), "app"))
	good.TXID = n.shared.TXLog.Last("app").TXID
	h.nextExec.Store(new(fmt.Sprintf("sqlite3 -cmd '.timeout 5000' %s 'DELETE FROM t' && exec sleep 600", path)))
	if end := n.RestartApp(t.Context(), api.RestartApp{Timeout: time.Minute}, func(api.RestartStep) {}); end.Step != api.RestartDone {
		t.Fatalf("the deploy ends with %+v", end)
	}
	pid := n.app.Status().PID
	for _, got := range []*api.RollbackRestart{h.rollBack("app", good), h.undo("app", path, "INSERT INTO t VALUES(4)")} {
		if got == nil || len(got.Warnings) != 1 || n.app.Status().PID != pid {
			t.Errorf("the restart is %+v, want a warning instead", got)
		}
	}
	if rows := dbtest.SQLite(t, path, "SELECT count(*) FROM t"); rows != "1" {
		t.Errorf("the table has %s rows, want 1", rows)
	}
}

func TestRollbackRestartsNothingIfThatCouldDoHarm(t *testing.T) {
	tenants := t.TempDir()
	tenant := filepath.Join(tenants, "acme.db")
	_, h := newCachingPrimary(t, func(cfg *Config) {
		cfg.DBDir = tenants
		dbtest.CreateTable(t, tenant)
	})
	n, path := h.node.Load(), h.cfg.Databases[0].Path
	pid := n.app.Status().PID
	want := func(got *api.RollbackRestart, warning string) {
		t.Helper()
		if warned := got != nil && len(got.Warnings) == 1 && strings.Contains(got.Warnings[0], warning); !warned || n.app.Status().PID != pid {
			t.Fatalf("the restart is %+v, want none, and the warning %q", got, warning)
		}
	}
	h.waitServed("acme")
	if got := h.undo("acme", tenant, "CREATE TABLE u(a)"); got != nil || n.app.Status().PID != pid {
		t.Fatalf("for a tenant, the restart is %+v", got)
	}

	gate := filepath.Join(t.TempDir(), "gate")
	h.nextExec.Store(new(fmt.Sprintf("touch %s; exec sleep 600", gate)))
	_, endOnce := n.app.BeginOnce() // keeps the new process from counting as healthy
	deployed := make(chan api.RestartStep, 1)
	go func() {
		deployed <- n.RestartApp(t.Context(), api.RestartApp{Node: "n1", Timeout: time.Minute}, func(api.RestartStep) {})
	}()
	h.waitFor("the new release", func() bool { _, err := os.Stat(gate); return err == nil })
	pid = n.app.Status().PID
	want(h.undo("app", path, "INSERT INTO t VALUES(2)"), "a deploy or migration is in progress on n1")
	endOnce()
	if end := <-deployed; end.Step != api.RestartDone {
		t.Fatalf("the deploy ends with %+v", end)
	}

	want(h.undo("app", path, "CREATE TABLE u(a)"), "change of the schema, which a restart could repeat; deploy a corrected release")
	want(h.undo("app", path, "INSERT INTO t VALUES(2)"), "an earlier rollback may have undone a migration")

	testenv.Must(t, n.Archived(t.Context(), "app"))
	var to api.Point
	step := callOnce(t, h.testNode, "v1", func() bool { dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)"); return true })
	testenv.Must(t, to.TXID.UnmarshalText([]byte(step.Points["app"])))
	want(h.rollBack("app", to), "a command of lsnode once, which a restart could repeat; deploy a corrected release")
}
