package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// newFlagHost returns a host that has not been started, and that has neither --db nor --db-dir yet. It also returns a path
// for a database.
func newFlagHost(t *testing.T, dir, name string) (h *tenantHost, path string) {
	h = newTenantHost(t, dir, name)
	path = h.path("main")
	h.cfg.DBDir, h.cfg.Changes = "", nil
	return h, path
}

// restartWith restarts the host with the given --db flags, and waits until it is ready.
func (h *tenantHost) restartWith(flags ...Database) *Node {
	h.t.Helper()
	if h.node.Load() != nil {
		h.stop()
	}
	h.cfg.Databases = flags
	h.start().awaitReady()
	return h.node.Load()
}

func (h *tenantHost) awaitArchived(name string) {
	h.t.Helper()
	h.waitFor(name+" to be archived", func() bool {
		return h.state(name) == api.StatePrimary && h.node.Load().archives().Archived(h.t.Context(), name) == nil
	})
}

// awaitAdvice waits until the host has a problem with the code, and its remedy contains the text.
func (h *tenantHost) awaitAdvice(code api.Code, text string) {
	h.t.Helper()
	h.waitFor("the advice "+text, func() bool {
		return slices.ContainsFunc(h.status().Problems, func(p api.Finding) bool {
			return p.Code == code && !p.Transient && strings.Contains(p.Remedy, text)
		})
	})
}

func (h *tenantHost) awaitNoProblems() {
	h.t.Helper()
	h.waitFor("no problems", func() bool { st := h.status(); return st.Node != "" && len(st.Problems) == 0 })
}

// recoverOnto stops the host, and returns a new host that recovers from its archive once it is started.
func (h *tenantHost) recoverOnto(name string) (next *tenantHost, path string) {
	h.stop()
	next, path = newFlagHost(h.t, filepath.Dir(h.cfg.DataDir), name)
	next.cfg.Token = h.token()
	return next, path
}

// startRenamed returns a single server that has archived row 1 as app, and then row 2 as live.
func startRenamed(t *testing.T, beforeRename func(*tenantHost)) (h *tenantHost, path string) {
	h, path = newFlagHost(t, t.TempDir(), "n1")
	dbtest.SQLite(t, path, "PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
	h.restartWith(Database{Name: "app", Path: path})
	h.awaitArchived("app")
	h.awaitNoProblems()
	beforeRename(h)
	h.restartWith(Database{Name: "live", Path: path})
	dbtest.SQLite(t, path, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(2)")
	h.awaitAdvice(health.CodeRenamed, "lsnode unregister app")
	return h, path
}

func TestRenamedFileIsAProblemUntilTheOldNameIsUnregistered(t *testing.T) {
	for name, beforeRename := range map[string]func(*tenantHost){
		"same version": func(*tenantHost) {},
		"together with an upgrade": func(h *tenantHost) {
			testenv.Must(h.t, os.Remove(filepath.Join(h.cfg.DataDir, "databases.json")))
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			h, _ := startRenamed(t, beforeRename)
			n := h.restartWith(h.cfg.Databases...)
			h.awaitAdvice(health.CodeRenamed, "lsnode unregister app")
			testenv.Must(t, n.registrar.Unregister(t.Context(), "app"))
			h.awaitNoProblems()
		})
	}
}

// The test follows "Return to the old name" in docs/reference/databases.md.
func TestReturnToTheOldNameKeepsTheNewerRows(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		h, path := startRenamed(t, func(*tenantHost) {})
		testenv.Must(t, h.node.Load().registrar.Unregister(t.Context(), "live"))
		h.awaitAdvice(health.CodeRenamed, "restart n1 with --db app=") // unregistering app too would end all backups
		testenv.Must(t, h.node.Load().registrar.Unregister(t.Context(), "app"))
		n := h.restartWith(Database{Name: "app", Path: path})
		testenv.Must(t, release.Release(t.Context(), path))
		testenv.Must(t, n.registrar.Register(t.Context(), "app", path))
		h.awaitArchived("app")

		next, restored := h.recoverOnto("n2")
		next.restartWith(Database{Name: "app", Path: restored})
		dbtest.WantRows(t, restored, "1 2")
	})
}

// startSkipped returns a host that has recovered app and skipped orders. The lost cluster had unregistered cache. All three
// have a --db. The application has not created orders yet.
func startSkipped(t *testing.T) (h *tenantHost, orders string) {
	lost := newTenantHost(t, t.TempDir(), "lost").start()
	for _, name := range []string{"app", "orders", "cache"} {
		lost.create(name, 4096, 1)
	}
	testenv.Must(t, lost.node.Load().registrar.Unregister(t.Context(), "cache"))
	h, path := lost.recoverOnto("n1")
	h.cfg.SkipDatabases = []string{"orders"}
	dbtest.CreateTable(t, path+"-cache")
	h.restartWith(Database{Name: "app", Path: path}, Database{Name: "orders", Path: path + "-orders"},
		Database{Name: "cache", Path: path + "-cache"})
	h.cfg.SkipDatabases = nil
	h.awaitNoProblems()
	return h, path + "-orders"
}

func TestSkippedDatabaseInUseIsAProblemUntilTheOperatorDecides(t *testing.T) {
	for name, decide := range map[string]func(h *tenantHost, orders string){
		"register": func(h *tenantHost, orders string) {
			testenv.Must(h.t, h.node.Load().registrar.Register(h.t.Context(), "orders", orders))
			h.awaitArchived("orders")
		},
		"unregister": func(h *tenantHost, _ string) {
			testenv.Must(h.t, h.node.Load().registrar.Unregister(h.t.Context(), "orders"))
		},
		"remove a flag": func(h *tenantHost, _ string) { h.restartWith(h.cfg.Databases[0]) },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			h, orders := startSkipped(t)
			dbtest.CreateTable(t, orders)
			h.restartWith(h.cfg.Databases...)
			h.awaitAdvice(health.CodeSkipped, "lsnode register orders="+orders)
			decide(h, orders)
			h.awaitNoProblems()
			h.restartWith(h.cfg.Databases...)
			h.awaitNoProblems()
		})
	}
}

func TestSkipIsKnownToLaterHostsAndRecoveries(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		first, _ := startSkipped(t)
		joiner, path := newFlagHost(t, filepath.Dir(first.cfg.DataDir), "n2")
		joiner.cfg.Token, joiner.cfg.Peers = first.token(), []string{first.peer()}
		dbtest.CreateTable(t, path+"-orders")
		joiner.restartWith(Database{Name: "app", Path: path}, Database{Name: "orders", Path: path + "-orders"})
		joiner.awaitAdvice(health.CodeSkipped, "lsnode unregister orders")
		joiner.stop()

		testenv.Must(t, first.node.Load().roles.Session().Archiver.Mark(t.Context(), "orders"))
		second, path := first.recoverOnto("n3")
		n := second.restartWith(Database{Name: "app", Path: path})
		dbtest.WantOutput(t, strings.Join(n.cluster.State().Skipped, " "), "orders")
	})
}
