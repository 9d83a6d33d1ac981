package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// testVolume is a file system that keeps its content while it is not mounted at point.
type testVolume struct {
	t           *testing.T
	disk, point string
}

func mountVolume(t *testing.T, point string) testVolume {
	v := testVolume{t, testenv.Tmpfs(t, t.TempDir(), 256<<20), point}
	v.mount()
	t.Cleanup(func() { _ = unix.Unmount(point, unix.MNT_DETACH) })
	return v
}

func (v testVolume) mount()   { testenv.Must(v.t, unix.Mount(v.disk, v.point, "", unix.MS_BIND, "")) }
func (v testVolume) unmount() { testenv.Must(v.t, unix.Unmount(v.point, unix.MNT_DETACH)) }

// wantAwaited checks that a database keeps waiting for the volume, and that the mount point has that many entries.
func (v testVolume) wantAwaited(n *testNode, name string, entries int) {
	v.t.Helper()
	time.Sleep(10 * time.Second)
	n.waitFor("the reason", func() bool { return strings.Contains(n.database(name).Error, v.point+" is not mounted") })
	if found, err := os.ReadDir(v.point); err != nil || len(found) != entries {
		v.t.Fatalf("beneath the mount point: %v, %v", found, err)
	}
}

func (r *testNode) waitServed(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.waitFor(name+" is served", func() bool { return r.state(name).Served() })
	}
}

func TestSingleServerWaitsForItsVolume(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		v, other := mountVolume(t, t.TempDir()), filepath.Join(t.TempDir(), "other.db")
		app, tenants := filepath.Join(v.point, "app.db"), filepath.Join(v.point, "tenants")
		testenv.Must(t, os.Mkdir(tenants, 0o755))
		for _, path := range []string{app, other, filepath.Join(tenants, "acme.db")} {
			dbtest.CreateTable(t, path)
		}
		testenv.Must(t, os.Chmod(app, 0o600))
		cfg := Config{Name: "n1", DataDir: t.TempDir(), DBDir: tenants, Databases: []Database{{Path: app}, {Path: other}},
			Archive: "file://" + t.TempDir()}
		n := start(t, cfg)
		n.waitServed("app", "acme", "other")
		bootWithoutVolume := func(stale int) {
			n.stop()
			v.unmount()
			if stale > 0 {
				dbtest.SQLite(t, app, "CREATE TABLE stale(x)")
			}
			n = start(t, cfg)
			n.waitServed("other")
			v.wantAwaited(n, "app", stale)
			v.wantAwaited(n, "acme", stale)
			if got := n.get("/primary"); !strings.Contains(got, `"epoch"`) {
				t.Errorf("/primary with a served database: %s", got)
			}
			if !n.node.Load().databases.AwaitsRestore() {
				t.Error("the application may start")
			}
		}

		bootWithoutVolume(0)
		n.stop()
		n = start(t, cfg)
		v.wantAwaited(n, "app", 0)
		v.mount()
		dbtest.CreateTable(t, filepath.Join(tenants, "signup.db"))
		n.waitServed("app", "acme", "signup")

		bootWithoutVolume(0)
		v = mountVolume(t, v.point) // an empty one
		n.waitServed("app", "acme", "signup")
		wantMode(t, app, 0o600)

		bootWithoutVolume(1)
		_, record, _ := strings.Cut(n.database("app").Error, "then remove ")
		dbtest.Run(t, "cp", "-a", v.disk+"/.", v.point)
		testenv.Must(t, os.Remove(record))
		n.waitServed("app", "acme", "signup")
	})
}

func TestServerWithoutTheVolumeOfALinkAcceptsNoWrites(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v := mountVolume(t, t.TempDir())
		app := filepath.Join(v.point, "db", "app.db")
		testenv.Must(t, os.Symlink(t.TempDir(), filepath.Dir(app)))
		dbtest.CreateTable(t, app)
		cfg := Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Path: app}}, Archive: "file://" + t.TempDir()}
		n := start(t, cfg)
		n.waitServed("app")
		n.stop()
		v.unmount()
		n = start(t, cfg)
		v.wantAwaited(n, "app", 0)
		if got := n.get("/primary"); !strings.Contains(got, "app is waiting for its volume") {
			t.Errorf("/primary: %s", got)
		}
		v.mount()
		n.waitServed("app")
	})
}

func TestClusterWaitsForVolumes(t *testing.T) {
	testenv.Extended(t, "restarts a cluster several times")
	virtualtest.Run(t, func(t *testing.T) {
		w, volumes := newTrio(t), map[*trioNode]testVolume{}
		other := filepath.Join(t.TempDir(), "other.db")
		dbtest.CreateTable(t, other)
		testenv.Must(t, w.client(w.primary()).Register(t.Context(), "other", other, time.Minute))
		for _, n := range w.nodes {
			n.waitServed("other")
			n.stop()
			dbtest.Run(t, "sh", "-c", `rm "$0"*`, n.path)
			volumes[n] = mountVolume(t, filepath.Dir(n.path))
			w.restart(n)
			w.waitStable()
		}
		bootWithoutVolumes := func(late ...*trioNode) {
			for _, n := range w.nodes {
				node := n.node.Load()
				n.cfg.Listen, n.cfg.HTTP, n.cfg.Logger = node.cluster.State().Nodes[node.cluster.Self()].Address, "127.0.0.1:0", node.log
				n.stop()
			}
			for _, n := range late {
				volumes[n].unmount()
			}
			for _, n := range w.nodes {
				n.testNode = startWith(t, n.cfg)
			}
			for _, n := range late {
				n.waitServed("other")
				volumes[n].wantAwaited(n.testNode, "app", 0)
			}
		}
		for _, late := range [][]*trioNode{w.nodes[:1], w.nodes[1:], w.nodes} {
			bootWithoutVolumes(late...)
			if len(late) < len(w.nodes) {
				w.primary()
				if !late[0].node.Load().NoPromote() {
					t.Error("a host without its volume accepts the primary role")
				}
			}
			for _, n := range late {
				volumes[n].mount()
			}
			w.waitStable()
		}
	})
}

// The steps are those of "Moving to a larger disk" in docs/reference/disks.md.
func TestMoveToALargerDisk(t *testing.T) {
	for name, removesRecord := range map[string]bool{"by the manual": true, "with the old volume's record": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			v := mountVolume(t, t.TempDir())
			app := filepath.Join(v.point, "app.db")
			dbtest.CreateTable(t, app)
			cfg := Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Path: app}}, Archive: "file://" + t.TempDir(),
				Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)}
			n := start(t, cfg)
			n.waitServed("app")
			dbtest.SQLite(t, app, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(1)")
			n.stop()
			v.disk = filepath.Join(testenv.Tmpfs(t, t.TempDir(), 512<<20), "site")
			dbtest.Run(t, "cp", "-a", v.point+"/.", v.disk)
			v.unmount()
			v.mount()
			if !removesRecord {
				ctx, cancel := context.WithTimeout(virtualtest.Context(t), 10*time.Second)
				defer cancel()
				const want = "the archive may lack commits of app"
				if err := run(ctx, cfg, nil, func(*Node) {}); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("the stop returns %v, want %q", err, want)
				}
				return
			}
			testenv.Must(t, os.RemoveAll(filepath.Join(cfg.DataDir, "volumes")))
			n = start(t, cfg)
			n.waitServed("app")
			dbtest.SQLite(t, app, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(2)")
			testenv.Must(t, n.node.Load().Archived(t.Context(), "app"))
			dbtest.WantRows(t, app, "1 2")
			if got := n.database("app").Warning; got != "" {
				t.Errorf("warning = %q, want none", got)
			}
		})
	}
}
