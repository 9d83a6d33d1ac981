package testcluster_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/ondisk/ondisktest"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// createConfirmed creates a table on the primary, and waits for a sync.
func (w *world) createConfirmed(table string, syncFlags ...string) {
	w.t.Helper()
	testenv.Succeeds(w.t, "a confirmed commit", func() error {
		n := w.primary()
		if err := execSQLite(n.DB(testcluster.DatabaseName), "CREATE TABLE IF NOT EXISTS "+table+"(a)"); err != nil {
			return err
		}
		return second(n.Run(w.ctx, "sync", append(syncFlags, testcluster.DatabaseName)...))
	})
}

// wantTableEverywhere waits until every node has an intact database with the table.
func (w *world) wantTableEverywhere(table string) {
	w.t.Helper()
	for _, n := range w.Nodes {
		path := n.DB(testcluster.DatabaseName)
		testenv.Succeeds(w.t, "the table on "+n.Name, func() error { return execSQLite(path, "SELECT * FROM "+table) })
		// The kernel can drop the cached pages that it failed to write. The node then needs a moment to repair them.
		testenv.Succeeds(w.t, "an intact file on "+n.Name, func() error { return checkIntegrity(path) })
	}
}

func TestKillAfterAFailedFsyncLosesNoConfirmedCommit(t *testing.T) {
	if !long() {
		t.Skip("starts six clusters; set LSNODE_LONG=1")
	}
	for name, c := range map[string]struct{ size, victim int }{"single": {1, 0}, "primary": {3, 0}, "follower": {3, 2}} {
		t.Run(name, func(t *testing.T) {
			ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
				w := newWorld(t, 3*time.Minute, testcluster.Options{Size: c.size})
				victim, first := w.Nodes[c.victim], w.Nodes[0]
				victim.DataDir, victim.Databases = disk.Dir+"/data", []string{testcluster.DatabaseName + "=" + disk.Dir + "/app.db"}
				for _, n := range w.Nodes[1:] {
					n.TokenFile = filepath.Join(first.DataDir, "cluster.token")
				}
				testenv.Must(t, exec.Command("sqlite3", first.DB(testcluster.DatabaseName), "PRAGMA journal_mode=WAL; CREATE TABLE first(a)").Run())
				testenv.Must(t, w.Start(w.ctx))
				w.createConfirmed("early")
				disk.WhileFull(func() {
					// XFS preallocates blocks, so the first commits may still fit.
					path, failed := w.primary().DB(testcluster.DatabaseName), false
					for i := 0; i < 10 && !failed; i++ {
						testenv.Must(t, exec.Command("sqlite3", "-cmd", ".timeout 10000", path,
							"PRAGMA synchronous=OFF; PRAGMA wal_autocheckpoint=0; INSERT INTO first VALUES(randomblob(1500000))").Run())
						ctx, cancel := context.WithTimeout(w.ctx, 3*time.Second)
						failed = testenv.Poll(ctx, func() bool { return strings.Contains(victim.LogTail(1<<20), "log has failed") })
						cancel()
					}
					if !failed {
						t.Fatal("no fsync of the log has failed")
					}
					victim.Crash()
					_ = exec.Command("sync", "-d", disk.Dir+"/app.db-wal").Run() // consumes the WAL's error
				})
				testenv.Must(t, victim.Start())
				w.createConfirmed("confirmed")
				w.wantTableEverywhere("confirmed")
				victim.Crash()
				disk.Remount()
				victim.Boot = filepath.Join(t.TempDir(), "boot_id")
				testenv.Must(t, os.WriteFile(victim.Boot, []byte(strings.Repeat("1", 32)), 0o600))
				testenv.Must(t, victim.Start())
				testenv.Must(t, w.WaitSettled(w.ctx))
				w.wantTableEverywhere("confirmed")
			})
		})
	}
}

// corruptLog stops a node, damages its log, and checks that it does not start. It then moves the node's data directory and
// database away, and returns the database's new path.
func (w *world) corruptLog(n *testcluster.Node) string {
	t, db := w.t, n.DB(testcluster.DatabaseName)
	n.Crash()
	segment := filepath.Join(n.DataDir, "log", fmt.Sprintf("%016x.log", 1))
	content, err := os.ReadFile(segment)
	testenv.Must(t, err)
	clear(content[100:200])
	testenv.Must(t, os.WriteFile(segment, content, 0o600))
	testenv.Must(t, n.Start())
	if n.WaitExit(w.ctx) == nil || !strings.Contains(n.LogTail(2000), "open log: read log segment") {
		t.Fatalf("the node has not rejected its log:\n%s", n.LogTail(2000))
	}
	for _, dir := range []string{n.DataDir, filepath.Dir(db)} {
		testenv.Must(t, os.Rename(dir, dir+".old"))
	}
	return filepath.Join(filepath.Dir(db)+".old", filepath.Base(db))
}

// The test follows the section "read log segment" of docs/troubleshooting.md.
func TestStepsForACorruptLog(t *testing.T) {
	if !long() {
		t.Skip("starts three clusters; set LSNODE_LONG=1")
	}
	t.Run("another primary", func(t *testing.T) {
		w := started(t, 3*time.Minute, testcluster.Options{})
		n := w.Nodes[2]
		w.createConfirmed("confirmed")
		w.wantTableEverywhere("confirmed")
		w.corruptLog(n)
		testenv.Succeeds(t, "the removal", func() error { return second(w.primary().Run(w.ctx, "remove", n.Name)) })
		testenv.Must(t, w.StartNode(n))
		testenv.Must(t, w.WaitSettled(w.ctx))
		w.wantTableEverywhere("confirmed")
	})
	t.Run("archive", func(t *testing.T) {
		w := started(t, 3*time.Minute, testcluster.Options{Size: 1, Args: archivingTo("file://" + t.TempDir())})
		n := w.Nodes[0]
		w.createConfirmed("confirmed", "--archived")
		old := w.corruptLog(n)
		testenv.Must(t, execSQLite(old, "CREATE TABLE unarchived(a)"))
		n.TokenFile = n.DataDir + ".old/cluster.token"
		testenv.Must(t, w.StartNode(n))
		w.primary()
		w.wantTableEverywhere("confirmed")
		testenv.Must(t, exec.Command("sqlite3", n.DB(testcluster.DatabaseName), ".restore "+old).Run())
		w.createConfirmed("later", "--archived")
		w.wantTableEverywhere("unarchived")
	})
	t.Run("no archive", func(t *testing.T) {
		w := started(t, 3*time.Minute, testcluster.Options{Size: 1})
		n := w.Nodes[0]
		w.createConfirmed("confirmed")
		testenv.Must(t, os.Rename(filepath.Dir(w.corruptLog(n)), filepath.Dir(n.DB(testcluster.DatabaseName))))
		testenv.Must(t, n.Start())
		w.createConfirmed("later")
		w.wantTableEverywhere("confirmed")
	})
}
