package guard

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
	"golang.org/x/sys/unix"
)

// newJob returns the state needed to test making the database at path read-only.
func newJob(t *testing.T, path string) (*fenceRound, *job) {
	j := &job{target: &target{fence: apply.NewEmergencyFence(path)}}
	t.Cleanup(func() { testenv.Must(t, j.fence.Close()) })
	return newFenceRound(&guard{}, view{}), j
}

// On a full disk, the first attempt to mark the database read-only fails. That attempt keeps the write lock, so
// writers are already blocked. A successful second attempt must not change blockedAt, the recorded time at
// which writes stopped.
func TestBlockedAtOnFullDisk(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	path, filler := filepath.Join(dir, "app.db"), filepath.Join(dir, "filler")
	dbtest.CreateTable(t, path)
	w, j := newJob(t, path)
	testenv.Must(t, j.fence.Open(t.Context()))
	_ = os.WriteFile(filler, make([]byte, 1<<20), 0o600) // fails when the disk is full
	if err := w.tryFence(t.Context(), j); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("fence on a full disk: %v", err)
	}
	first := j.blockedAt
	testenv.Must(t, os.Remove(filler))
	testenv.Must(t, w.tryFence(t.Context(), j))
	if j.blockedAt != first {
		t.Errorf("writers count as blocked from %v, want %v", j.blockedAt, first)
	}
}

// tryFence must record when writes stopped, even if it succeeds without opening the database.
func TestBlockedAtWithoutOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	testenv.Must(t, apply.CreatePlaceholder(path, 0))
	w, j := newJob(t, path)
	testenv.Must(t, w.tryFence(t.Context(), j))
	if j.blockedAt == 0 {
		t.Error("the time was not recorded")
	}
}

// syncTargets must remove finished entries from the map of databases that are being closed.
func TestClosedTargetsAreForgotten(t *testing.T) {
	g := &guard{closing: map[string]chan struct{}{"closed": make(chan struct{}), "closing": make(chan struct{})}}
	close(g.closing["closed"])
	g.syncTargets(view{})
	if len(g.closing) != 1 || g.closing["closing"] == nil {
		t.Errorf("the guard remembers %v", g.closing)
	}
}

// newGuard returns a guard in this process that has opened the given databases. Its node is an idle child process.
func newGuard(t *testing.T, paths ...string) (g *guard, publish func(paths ...string) view) {
	t.Helper()
	var pidfd int
	idle := exec.Command("sleep", "600")
	idle.SysProcAttr = &syscall.SysProcAttr{PidFD: &pidfd}
	testenv.Must(t, idle.Start())
	node, shared := newTestPage(t)
	g = &guard{page: shared, node: process{idle.Process.Pid, pidfd}, dataDir: t.TempDir(), log: slog.New(slog.DiscardHandler),
		targets: map[string]*target{}, closing: map[string]chan struct{}{}, opening: make(chan struct{}, maxPrepares),
		restorePriority: func() {}}
	t.Cleanup(func() {
		g.syncTargets(view{})
		for _, closed := range g.closing {
			<-closed
		}
		for _, w := range g.linger {
			w.close()
		}
		_, _, _ = idle.Process.Kill(), idle.Wait(), unix.Close(pidfd)
	})
	var writer tableWriter
	publish = func(paths ...string) view {
		v := view{slot: slot{epoch: 3}}
		for _, path := range paths {
			v.table.Databases = append(v.table.Databases, Database{Name: path, Path: path})
		}
		testenv.Must(t, writer.writeSlot(node, &v.slot, v.table))
		node.put(v.slot)
		return v
	}
	g.maintainTargets(0, publish(paths...))
	for _, target := range g.targets {
		testenv.Eventually(t, "the guard opens the database", target.idle)
	}
	return g, publish
}

func newDatabase(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, path)
	return path
}

// After the notification, the voters elect another primary without waiting for the lease.
func TestVotersAreNotifiedOnlyIfEveryDatabaseIsFenced(t *testing.T) {
	for other, notified := range map[string]bool{
		"idle": true, "missing": true, "a directory": false, "left to the node": false, "left to the next process": false,
	} {
		first, second := newDatabase(t), newDatabase(t)
		switch other {
		case "missing":
			second += ".gone"
		case "a directory":
			second = t.TempDir()
		case "left to the node", "left to the next process":
			dbtest.NewApplication(t, second).Run("BEGIN IMMEDIATE;")
		}
		g, publish := newGuard(t, first, second)
		switch other {
		case "left to the node":
			publish(first)
		case "left to the next process":
			testenv.Must(t, errors.Join(g.node.kill(), os.WriteFile(filepath.Join(g.dataDir, "lock"), nil, 0o600)))
		}
		var log strings.Builder
		g.log = slog.New(slog.NewTextHandler(&log, nil))
		g.fenceAll(view{})
		g.notifications.Wait()
		if strings.Contains(log.String(), "guard notified the voters") != notified {
			t.Errorf("one database is %s:\n%s", other, &log)
		}
		if got := dbtest.TrySQLite(first, "INSERT INTO t VALUES(1)"); !strings.Contains(got, readonly) && !g.node.dead() {
			t.Errorf("one database is %s, and a write to the other gets %q", other, got)
		}
	}
}

// Only blocked writers justify waiting for a renewal after the lease's end.
func TestWritersCountAsHeldOnlyWithEveryLock(t *testing.T) {
	busy := newDatabase(t)
	app := dbtest.NewApplication(t, busy)
	app.Run("BEGIN IMMEDIATE;")
	g, _ := newGuard(t, newDatabase(t), busy)
	if g.held() {
		t.Error("held without a lock")
	}
	hold := func() {
		for _, target := range g.targets {
			target.hold()
		}
	}
	hold()
	g.targets[busy].op.stop()
	testenv.Eventually(t, "the attempt fails", g.targets[busy].idle)
	if g.held() {
		t.Error("held after a failed attempt")
	}
	g.targets[busy].retryOpen(bootTime() + reopenInterval)
	testenv.Eventually(t, "the guard opens the database again", g.targets[busy].idle)
	hold()
	if g.held() {
		t.Error("held during a transaction")
	}
	app.Run("COMMIT;")
	testenv.Eventually(t, "the guard has both locks", g.held)
	g.release()
	app.Insert(1)
	if g.held() {
		t.Error("held after the release")
	}
}

func TestRenewalEndsTheWaitForALock(t *testing.T) {
	path := newDatabase(t)
	app := dbtest.NewApplication(t, path)
	app.Run("BEGIN IMMEDIATE;")
	g, _ := newGuard(t, path)
	g.targets[path].hold()
	g.release()
	app.Run("COMMIT;")
	testenv.Eventually(t, "the attempt ends", g.targets[path].idle)
	if g.held() {
		t.Error("the guard blocks the writers of a primary that has its lease")
	}
}

func TestFenceOutwaitsAnApplicationAndSparesTheNode(t *testing.T) {
	path := newDatabase(t)
	app := dbtest.NewApplication(t, path)
	app.Run("BEGIN IMMEDIATE;")
	g, _ := newGuard(t, path)
	w, ended := newFenceRound(g, view{}), make(chan outcome, 1) // without a lease, the node counts as hung immediately
	go func() { ended <- w.run() }()
	for range 3 {
		before := g.page.beat()
		testenv.Eventually(t, "the guard checks the node", func() bool { return g.page.beat() != before })
	}
	open := bootTime()
	app.Run("COMMIT;")
	end := <-ended
	if at, _ := w.blockedAt(); end != fencedAll || at < open || g.node.dead() {
		t.Errorf("outcome %d, %v after the commit; the node was killed: %t", end, at-open, g.node.dead())
	}
}
