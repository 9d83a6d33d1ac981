package guard

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// newJob returns the state needed to test making the database at path read-only.
func newJob(t *testing.T, path string) (*fenceRound, *job) {
	j := &job{target: &target{fence: apply.NewEmergencyFence(path)}}
	t.Cleanup(func() { dbtest.Must(t, j.fence.Close()) })
	return newFenceRound(&guard{}, view{}), j
}

// On a full disk, the first attempt to mark the database read-only fails. That attempt keeps the write lock, so
// writers are already blocked. A successful second attempt must not change blockedAt, the recorded time at
// which writes stopped.
func TestBlockedAtOnFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("mounts a file system")
	}
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	path, filler := filepath.Join(dir, "app.db"), filepath.Join(dir, "filler")
	dbtest.CreateTable(t, path)
	w, j := newJob(t, path)
	dbtest.Must(t, j.fence.Open(t.Context()))
	_ = os.WriteFile(filler, make([]byte, 1<<20), 0o600) // fails when the disk is full
	if err := w.tryFence(t.Context(), j); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("fence on a full disk: %v", err)
	}
	first := j.blockedAt
	dbtest.Must(t, os.Remove(filler))
	dbtest.Must(t, w.tryFence(t.Context(), j))
	if j.blockedAt != first {
		t.Errorf("writers count as blocked from %v, want %v", j.blockedAt, first)
	}
}

// tryFence must record when writes stopped, even if it succeeds without opening the database.
func TestBlockedAtWithoutOpen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.db")
	dbtest.Must(t, apply.CreatePlaceholder(path, 0))
	w, j := newJob(t, path)
	dbtest.Must(t, w.tryFence(t.Context(), j))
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
