package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

// tenantHost is a node that replicates a directory of databases, records their changes and archives them.
type tenantHost struct {
	*testNode
	cfg Config
}

// newTenantHost returns a host that has not been started. All hosts under dir share one archive.
func newTenantHost(t *testing.T, dir, name string) *tenantHost {
	cfg := Config{Name: name, DataDir: filepath.Join(dir, name), DBDir: filepath.Join(dir, name+"-db"), AuditInterval: -1,
		Changes: []string{"*"}, Archive: "file://" + filepath.Join(dir, "archive")}
	testenv.Must(t, errors.Join(os.Mkdir(cfg.DBDir, 0o755), os.MkdirAll(filepath.Join(dir, "archive"), 0o755)))
	return &tenantHost{testNode: &testNode{t: t}, cfg: cfg}
}

func (h *tenantHost) start() *tenantHost {
	h.testNode = start(h.t, h.cfg)
	return h
}

func (h *tenantHost) token() string {
	token, err := os.ReadFile(filepath.Join(h.cfg.DataDir, "cluster.token"))
	testenv.Must(h.t, err)
	return strings.TrimSpace(string(token))
}

func (h *tenantHost) path(name string) string { return filepath.Join(h.cfg.DBDir, name+".db") }

// create creates a database with one row in the watched directory, and waits until it is archived.
func (h *tenantHost) create(name string, pageSize, row int) {
	h.t.Helper()
	dbtest.SQLite(h.t, h.path(name), fmt.Sprintf(
		"PRAGMA busy_timeout=10000; PRAGMA page_size=%d; PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(%d)", pageSize, row))
	h.waitFor(name+" to be archived", func() bool {
		n := h.node.Load()
		return n != nil && h.state(name) == api.StatePrimary && n.archives().Archived(h.t.Context(), name) == nil
	})
}

func (h *tenantHost) awaitRows(name, want string) {
	h.t.Helper()
	h.waitFor("rows "+want+" in "+name, func() bool {
		return h.state(name).Served() && dbtest.TrySQLite(h.path(name), "SELECT * FROM t") == want
	})
}

func (h *tenantHost) awaitReady() {
	h.t.Helper()
	h.waitFor("readiness", func() bool { n := h.node.Load(); return n != nil && n.readiness.Ready() == nil })
}

// traces returns the files and directories that the host has of a database.
func (h *tenantHost) traces(name string) (all []string) {
	for _, pattern := range []string{h.cfg.DBDir + "/*" + name + "*", h.cfg.DataDir + "/*/*" + name} {
		found, err := filepath.Glob(pattern)
		testenv.Must(h.t, err)
		all = append(all, found...)
	}
	return all
}

// onePage is the content of a quarantine entry.
type onePage struct{}

func (onePage) PageCount() uint32             { return 1 }
func (onePage) ReadPage(uint32, []byte) error { return nil }

// quarantine adds an entry at the current position of a database.
func (h *tenantHost) quarantine(name string) string {
	at := h.node.Load().shared.TXLog.Last(name)
	path, err := quarantine.Of(h.cfg.DataDir).Keep(quarantine.Entry{Database: name, To: at.String(), Found: time.Now()}, onePage{}, 512)
	testenv.Must(h.t, err)
	return path
}

// Deleting removes a database from a live follower, and from a host that was down before that host is ready. A host
// that was down through deletion and reuse gets the new database, and files that are no replicas stay.
func TestDeleteAndReuse(t *testing.T) { virtualtest.Run(t, testDeleteAndReuse) }

func testDeleteAndReuse(t *testing.T) {
	dir := t.TempDir()
	primary, follower, away := newTenantHost(t, dir, "n1").start(), newTenantHost(t, dir, "n2"), newTenantHost(t, dir, "n3")
	names := []string{"gone", "reused", "replaced", "released"}
	for _, name := range names {
		primary.create(name, 4096, 1)
	}
	for _, h := range []*tenantHost{follower, away} {
		h.cfg.Nonvoter, h.cfg.Token, h.cfg.Peers = true, primary.token(), []string{primary.peer()}
		h.start()
		for _, name := range names {
			h.awaitRows(name, "1")
			h.quarantine(name)
		}
	}
	oldEntry := away.quarantine("reused")
	away.stop()
	// Keep the replica's inode in use, so that the new file cannot get it.
	testenv.Must(t, os.Rename(away.path("replaced"), filepath.Join(dir, "moved.db")))
	testenv.Must(t, errors.Join(os.RemoveAll(away.path("replaced")+"-wal"), os.RemoveAll(away.path("replaced")+"-shm")))
	dbtest.SQLite(t, away.path("replaced"), "PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(7)")
	testenv.Must(t, apply.Release(t.Context(), away.path("released")))
	dbtest.SQLite(t, away.path("released"), "INSERT INTO t VALUES(8)")
	_, marked := apply.Ordinary(t.Context(), away.path("released"), false) // needs extended attributes

	ctx, n := t.Context(), primary.node.Load()
	dbtest.SQLite(t, primary.path("reused"), "INSERT INTO t VALUES(2)")
	before := time.Now()
	var deletions sync.WaitGroup // concurrent, because each may wait for the stopped node
	for _, name := range names {
		deletions.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, dbtest.Soon)
			defer cancel()
			if done, err := n.registrar.Delete(ctx, name); err != nil || !slices.Contains(done.Pending, "n3") || len(done.Kept) > 0 {
				t.Errorf("delete %s: %+v, %v", name, done, err)
			}
		})
	}
	deletions.Wait()
	for _, name := range names {
		follower.waitFor("the removal", func() bool { return !follower.node.Load().registry.Purged(name).End.IsZero() })
		if left := append(primary.traces(name), follower.traces(name)...); len(left) > 0 {
			t.Errorf("left after the deletion: %v", left)
		}
	}
	if _, err := n.registrar.Delete(ctx, "gone"); !errors.Is(err, api.ErrUnknownDatabase) {
		t.Errorf("deleting again: %v", err)
	}
	primary.create("reused", 1024, 3)
	follower.awaitRows("reused", "3")
	for _, to := range []api.Point{{Time: before}, {TXID: 1}, {TXID: 1, Before: true}} {
		if _, err := n.Rollback(ctx, "reused", to, false); !errors.Is(err, api.ErrRefused) {
			t.Errorf("rollback to the deleted database (%+v): %v", to, err)
		}
	}

	away.start().awaitReady()
	if _, err := os.Stat(oldEntry); len(away.traces("gone")) > 0 || err == nil {
		t.Errorf("the host is ready with %v and the quarantine entry (%v)", away.traces("gone"), err)
	}
	away.awaitRows("reused", "3")
	dbtest.WantRows(t, away.path("replaced"), "7")
	if marked {
		dbtest.SQLite(t, away.path("released"), "INSERT INTO t VALUES(9)")
		dbtest.WantRows(t, away.path("released"), "1 8 9")
	}

	// A crash just before the deletion is recorded as done repeats it, with the new database in place.
	newEntry := follower.quarantine("reused")
	for _, h := range []*tenantHost{follower, primary} {
		h.stop()
		testenv.Must(t, os.Remove(filepath.Join(h.cfg.DataDir, "databases.json")))
	}
	away.stop()
	primary.start().awaitRows("reused", "3")
	primary.awaitReady()
	follower.cfg.Peers = []string{primary.peer()}
	follower.start().awaitReady()
	follower.awaitRows("reused", "3")
	if _, err := os.Stat(newEntry); err != nil {
		t.Errorf("the new database's quarantine entry: %v", err)
	}

	st, err := n.archives().OpenStore(ctx, primary.cfg.Archive)
	testenv.Must(t, err)
	for id, want := range map[walstream.TXID]string{1: "1 2", 0: "3"} {
		p, err := restore.Find(ctx, st, "reused", restore.Target{Incarnation: id})
		testenv.Must(t, err)
		path := filepath.Join(t.TempDir(), "restored.db")
		_, err = restore.File(ctx, st, p.Plan, path, restore.FileOptions{})
		testenv.Must(t, err)
		dbtest.WantRows(t, path, want)
	}
}

// A disaster recovery leaves out unregistered and deleted databases, even if they are damaged, and restores the new
// database of a reused name. It fails on a damaged registered database, unless that is skipped.
func TestRecoveryLeavesOutRemovedDatabases(t *testing.T) {
	virtualtest.Run(t, testRecoveryLeavesOutRemovedDatabases)
}

func testRecoveryLeavesOutRemovedDatabases(t *testing.T) {
	dir := t.TempDir()
	lost := newTenantHost(t, dir, "n1").start()
	for _, name := range []string{"again", "broken", "deleted", "expired", "reused", "unregistered"} {
		lost.create(name, 4096, 1)
	}
	ctx, n := t.Context(), lost.node.Load()
	for _, name := range []string{"again", "expired", "reused", "unregistered"} {
		testenv.Must(t, n.registrar.Unregister(ctx, name))
	}
	for _, name := range []string{"deleted", "reused"} {
		_, err := n.registrar.Delete(ctx, name)
		testenv.Must(t, err)
	}
	testenv.Must(t, n.registrar.Register(ctx, "again", lost.path("again")))
	lost.create("reused", 1024, 2)
	lost.stop()
	for _, name := range []string{"broken", "expired"} {
		manifests, err := filepath.Glob(filepath.Join(dir, "archive", name, "*", "epoch.json"))
		testenv.Must(t, errors.Join(err, os.Remove(manifests[0])))
	}

	h := newTenantHost(t, dir, "n2")
	h.cfg.Token, h.cfg.Listen, h.cfg.HTTP, h.cfg.Logger = lost.token(), "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.DiscardHandler)
	failing, cancel := context.WithTimeout(virtualtest.Context(t), dbtest.Soon)
	defer cancel()
	if err := Run(failing, h.cfg); err == nil || !strings.Contains(err.Error(), "--skip-database broken") || strings.Contains(err.Error(), "expired") {
		t.Fatalf("recovery with a damaged database: %v", err)
	}
	h.cfg.SkipDatabases = []string{"broken"}
	h.start().awaitReady()
	h.awaitRows("reused", "2")
	s := h.node.Load().cluster.State()
	if got := fmt.Sprint(s.Databases, s.Unregistered, len(s.Deleted)); got != "[again reused] [broken expired unregistered] 2" {
		t.Errorf("registered, unregistered, deleted: %s", got)
	}
	h.create("deleted", 4096, 3)
}

// Deleting one database does not take a running node out of service for the others.
func TestDeleteKeepsNodeReady(t *testing.T) { virtualtest.Run(t, testDeleteKeepsNodeReady) }

func testDeleteKeepsNodeReady(t *testing.T) {
	h := newTenantHost(t, t.TempDir(), "n1").start()
	h.create("stays", 4096, 1)
	h.create("gone", 4096, 1)
	h.awaitReady()
	n := h.node.Load()
	remove, during := n.databases.RemoveChangeLog, make(chan error, 1)
	n.databases.RemoveChangeLog = func(name string) error {
		during <- n.readiness.Ready()
		return remove(name)
	}
	_, err := n.registrar.Delete(t.Context(), "gone")
	testenv.Must(t, err)
	if err := <-during; err != nil {
		t.Errorf("not ready during the removal: %v", err)
	}
}

// A primary that lacks the other members' archive cannot archive the last commits, so it refuses to delete.
func TestDeleteRefusesWithoutTheClustersArchive(t *testing.T) {
	virtualtest.Run(t, testDeleteRefusesWithoutTheClustersArchive)
}

func testDeleteRefusesWithoutTheClustersArchive(t *testing.T) {
	dir := t.TempDir()
	primary, follower := newTenantHost(t, dir, "n1"), newTenantHost(t, dir, "n2")
	primary.cfg.Archive = ""
	dbtest.SQLite(t, primary.path("tenant"), "PRAGMA journal_mode=wal; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
	primary.start().awaitRows("tenant", "1")
	follower.cfg.Token, follower.cfg.Peers = primary.token(), []string{primary.peer()}
	follower.start()
	n := primary.node.Load()
	primary.waitFor("the follower's settings", func() bool {
		s := n.settings.Status()
		return s != nil && len(s.Differences) > 0
	})
	_, err := n.registrar.Delete(t.Context(), "tenant")
	if !errors.Is(err, api.ErrRefused) {
		t.Fatalf("Delete() = %v, want %v", err, api.ErrRefused)
	}
	if want := "nothing was deleted; retry"; !strings.Contains(err.Error(), want) {
		t.Errorf("Delete() = %v, want it to contain %q", err, want)
	}
}

// The result of deleting an unregistered database reports whether the archive has that database.
func TestDeleteReportsWhetherArchived(t *testing.T) {
	virtualtest.Run(t, testDeleteReportsWhetherArchived)
}

func testDeleteReportsWhetherArchived(t *testing.T) {
	dir := t.TempDir()
	h := newTenantHost(t, dir, "n1").start()
	for name, archived := range map[string]bool{"present": true, "absent": false} {
		h.create(name, 4096, 1)
		ctx, n := t.Context(), h.node.Load()
		testenv.Must(t, n.registrar.Unregister(ctx, name))
		if !archived {
			testenv.Must(t, os.RemoveAll(filepath.Join(dir, "archive", name)))
		}
		if done, err := n.registrar.Delete(ctx, name); err != nil || done.Archived != archived {
			t.Errorf("delete %s: %+v, %v", name, done, err)
		}
	}
}

func TestDeleteWarnsIfTheArchiveLacksTheDeletion(t *testing.T) {
	virtualtest.Run(t, testDeleteWarnsIfTheArchiveLacksTheDeletion)
}

func testDeleteWarnsIfTheArchiveLacksTheDeletion(t *testing.T) {
	dir := t.TempDir()
	h := newTenantHost(t, dir, "n1").start()
	h.create("gone", 4096, 1)
	ctx, n := t.Context(), h.node.Load()
	testenv.Must(t, n.registrar.Unregister(ctx, "gone"))
	testenv.Must(t, os.Rename(filepath.Join(dir, "archive"), filepath.Join(dir, "unmounted")))
	if done, err := n.registrar.Delete(ctx, "gone"); err != nil || done.Warning == "" {
		t.Errorf("delete: %+v, %v", done, err)
	}
}

func TestDeleteDoesNotAwaitEphemeralReplicas(t *testing.T) {
	virtualtest.Run(t, testDeleteDoesNotAwaitEphemeralReplicas)
}

func testDeleteDoesNotAwaitEphemeralReplicas(t *testing.T) {
	dir := t.TempDir()
	primary, replica := newTenantHost(t, dir, "n1").start(), newTenantHost(t, dir, "n2")
	primary.create("gone", 4096, 1)
	replica.cfg.Ephemeral, replica.cfg.Nonvoter = true, true
	replica.cfg.Token, replica.cfg.Peers = primary.token(), []string{primary.peer()}
	replica.start().awaitRows("gone", "1")
	databases, resume := replica.node.Load().databases, make(chan struct{})
	remove := databases.RemoveChangeLog
	databases.RemoveChangeLog = func(name string) error {
		<-resume
		return remove(name)
	}
	done, err := primary.node.Load().registrar.Delete(t.Context(), "gone")
	close(resume)
	if err != nil || len(done.Pending) > 0 || done.Warning != "" {
		t.Errorf("delete: %+v, %v", done, err)
	}
	replica.waitFor("the removal", func() bool { return len(replica.traces("gone")) == 0 })
}

func TestUnregisterArchivesTheLastCommits(t *testing.T) {
	virtualtest.Run(t, testUnregisterArchivesTheLastCommits)
}

func testUnregisterArchivesTheLastCommits(t *testing.T) {
	h := newTenantHost(t, t.TempDir(), "n1").start()
	h.create("tenant", 4096, 1)
	dbtest.SQLite(t, h.path("tenant"), "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(2)")
	ctx, n := t.Context(), h.node.Load()
	want, err := n.databases.Known("tenant").Flush(ctx)
	testenv.Must(t, err)
	testenv.Must(t, n.registrar.Unregister(ctx, "tenant"))
	if got := n.registrar.archivedUpTo(ctx, "tenant", 1); got != want.TXID {
		t.Errorf("the archive ends at transaction %d, want %d", got, want.TXID)
	}
}

// The configured path is a link, whose target is deleted and then created again.
func TestDeletedConfiguredFileIsReplicatedAgain(t *testing.T) {
	virtualtest.Run(t, testDeletedConfiguredFileIsReplicatedAgain)
}

func testDeletedConfiguredFileIsReplicatedAgain(t *testing.T) {
	h := newTenantHost(t, t.TempDir(), "n1")
	cfg, target := h.cfg, filepath.Join(t.TempDir(), "data.db")
	testenv.Must(t, os.Symlink(target, h.path("app")))
	cfg.DBDir, cfg.Databases = "", []config.Database{{Name: "app", Path: h.path("app")}}
	h.testNode = start(t, cfg)
	h.create("app", 4096, 1)
	_, err := h.node.Load().registrar.Delete(t.Context(), "app")
	if left, _ := filepath.Glob(target + "*"); err != nil || slices.Contains(left, target) {
		t.Fatalf("delete: %v; left %v", err, left)
	}
	h.create("app", 4096, 2)
	testenv.Must(t, h.node.Load().registrar.Register(t.Context(), "app", h.path("app")))
}

// A new host carries out every deletion in the cluster's history, and must not list all tenants for each.
func TestPurgeOfUnknownDatabasesIsLinear(t *testing.T) {
	const files, deletions = 1000, 500
	h := newTenantHost(t, t.TempDir(), "n1")
	var names []string
	for i := range files {
		names = append(names, fmt.Sprint("t", i))
		testenv.Must(t, os.WriteFile(h.path(names[i])+".txt", nil, 0o600))
	}
	h.start().create("app", 4096, 1)
	allocations := testing.AllocsPerRun(1, func() {
		_, err := h.node.Load().databases.Purge(t.Context(), names[:deletions])
		testenv.Must(t, err)
	})
	if allocations >= files*deletions {
		t.Errorf("%.0f allocations for %d deletions among %d files", allocations, deletions, files)
	}
}
