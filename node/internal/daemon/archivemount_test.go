package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// If a node finds its archive directory empty, as when a disk is not mounted, it writes nothing there and
// reports the problem. It resumes archiving when the archive is back.
func TestArchiveNotMounted(t *testing.T) { virtualtest.Run(t, testArchiveNotMounted) }

func testArchiveNotMounted(t *testing.T) {
	k := newTestArchive(t)
	cfg := k.config()
	path := cfg.Databases[0].Path
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
	n := start(t, cfg)
	n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
	n.stop()
	k.wantArchived("1")

	testenv.Must(t, os.Rename(k.dir, k.dir+"-disk"))
	testenv.Must(t, os.Mkdir(k.dir, 0o755))
	n = start(t, cfg)
	n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
	n.waitFor("word of it", func() bool { return strings.Contains(n.get("/v1/status"), "check that its disk is mounted") })
	if left, err := os.ReadDir(k.dir); err != nil || len(left) > 0 {
		t.Errorf("in the empty directory there is now %v, %v", left, err)
	}
	testenv.Must(t, os.Remove(k.dir))
	testenv.Must(t, os.Rename(k.dir+"-disk", k.dir))
	n.stop()
	k.wantArchived("1 2")
}

// An unmounted archive disk looks like an empty directory, and a new primary must not start a fresh archive
// there. The node saw the real archive while it was a follower, so it reports an error and writes nothing.
func TestArchiveNotMountedAfterSwitchover(t *testing.T) {
	virtualtest.Run(t, testArchiveNotMountedAfterSwitchover)
}

func testArchiveNotMountedAfterSwitchover(t *testing.T) {
	k := newTestArchive(t)
	cfg := k.config()
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	n := start(t, cfg)
	n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
	var next *testNode
	for _, name := range []string{"second", "third"} {
		joining := k.config()
		joining.Name, joining.Peers = name, []string{n.peer()}
		next = start(t, joining)
		next.waitFor("the marker file", func() bool {
			_, err := os.Stat(filepath.Join(joining.DataDir, "archive", "known"))
			return err == nil
		})
	}
	_, err := k.client(n).SyncArchived(t.Context(), "app", dbtest.Soon)
	testenv.Must(t, err)
	testenv.Must(t, os.Rename(k.dir, k.dir+"-disk"))
	testenv.Must(t, os.Mkdir(k.dir, 0o755))
	n.waitFor("a switchover", func() bool {
		_, err := k.client(n).Switchover(t.Context(), "third", dbtest.Soon)
		return err == nil
	})
	next.waitFor("the error", func() bool {
		return next.state("app") == api.StatePrimary && strings.Contains(next.get("/v1/status"), "held this cluster's archive before")
	})
	if left, err := os.ReadDir(k.dir); err != nil || len(left) > 0 {
		t.Errorf("the mount point contains %v, %v", left, err)
	}
	testenv.Must(t, os.Remove(k.dir))
	testenv.Must(t, os.Rename(k.dir+"-disk", k.dir))
}

// After the archive's disk is replaced by an empty one, snapshots fail until the operator passes --new-disk.
// The test replaces the disk twice: with the node running, and with the node stopped.
func TestArchiveOnNewDisk(t *testing.T) { virtualtest.Run(t, testArchiveOnNewDisk) }

func testArchiveOnNewDisk(t *testing.T) {
	k := newTestArchive(t)
	cfg := k.config()
	path := cfg.Databases[0].Path
	dbtest.CreateTable(t, path)
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
	n := start(t, cfg)
	for _, restart := range []bool{false, true} {
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		made, err := k.client(n).SnapshotToNewDisk(t.Context(), "app", time.Minute)
		if err != nil || restart && len(made.Initialized) > 0 {
			t.Fatalf("with the disk in place: %+v, %v", made, err)
		}
		if restart {
			n.stop()
		}
		testenv.Must(t, os.Rename(k.dir, filepath.Join(t.TempDir(), "old")))
		testenv.Must(t, os.Mkdir(k.dir, 0o755))
		if restart {
			n = start(t, cfg)
			n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		}
		if _, err := k.client(n).Snapshot(t.Context(), "app", time.Minute); err == nil || !strings.Contains(err.Error(), "--new-disk") {
			t.Fatalf("ordinary snapshot: %v", err)
		}
		if made, err = k.client(n).SnapshotToNewDisk(t.Context(), "app", time.Minute); err != nil || len(made.Initialized) != 1 {
			t.Fatalf("snapshot to the new disk: %+v, %v", made, err)
		}
		k.wantArchived("1")
	}
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(2)")
	n.stop()
	k.wantArchived("1 2")
}

// The path of another host's directory archive may name a local disk here, where backups would be lost with the host.
func TestInheritedDirectoryIsNotCreated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		first, second := k.config(), k.config()
		testenv.Must(t, os.RemoveAll(k.dir))
		first.Archive = ""
		dbtest.CreateTable(t, first.Databases[0].Path)
		n := start(t, first)
		n.waitFor("a term as primary", func() bool { return n.state("app") == api.StatePrimary })
		n.stopMayFail = true // its commits are not archived
		second.Name, second.Peers = "second", []string{n.peer()}
		start(t, second)
		n.waitFor("the error", func() bool { return strings.Contains(n.get("/v1/status"), "not at this path on this host") })
		if _, err := os.Stat(k.dir); err == nil {
			t.Error("the directory was created")
		}
	})
}
