package apply

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// shell runs statements in another process.
func shell(path, statements string) string {
	out, _ := exec.Command("sqlite3", "-cmd", ".timeout 50", path, statements).CombinedOutput()
	return string(out)
}

func TestEmergencyFence(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "a.db")
	if got := shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)"); !strings.HasPrefix(got, "wal") {
		t.Fatal(got)
	}
	b := NewEmergencyFence(path)
	for range 2 { // Fence is repeatable, also after Close
		for range 2 {
			if err := b.Fence(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		if got := shell(path, "INSERT INTO t VALUES(2)"); !strings.Contains(got, "readonly database") {
			t.Errorf("a write gets %q", got)
		}
	}
	if got := shell(path, "PRAGMA integrity_check; SELECT count(*) FROM t"); got != "ok\n1\n" {
		t.Errorf("it reads %q", got)
	}
	if err := Release(t.Context(), path); err != nil {
		t.Fatal(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(3); SELECT count(*) FROM t"); got != "2\n" {
		t.Errorf("released, a write gets %q", got)
	}
}

// Fence waits for an active writer, and gives up when its context is done.
func TestEmergencyFenceWaitsForWriter(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "a.db")
	shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	holder, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	lock, err := holder.LockWrite(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	b := NewEmergencyFence(path)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	if err := b.Fence(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("against a writer: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- b.Fence(t.Context()) }()
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if err := errors.Join(b.Close(), holder.Close()); err != nil {
		t.Error(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(2)"); !strings.Contains(got, "readonly database") {
		t.Errorf("a write gets %q", got)
	}
}

func TestEmergencyFenceWithoutFile(t *testing.T) {
	b := NewEmergencyFence(filepath.Join(t.TempDir(), "absent.db"))
	if err := b.Fence(t.Context()); sqlitedb.Refused(err) != sqlitedb.NotFound {
		t.Error(err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
}

// If a full disk prevents setting the read-only flag on page 1, Fence keeps the write lock to block writers. A
// retry sets the flag once there is space.
func TestEmergencyFenceOnFullDisk(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=256k"); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	path, ballast := filepath.Join(dir, "a.db"), filepath.Join(dir, "ballast")
	shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); PRAGMA wal_checkpoint(TRUNCATE)")
	reader, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{}) // creates the -wal and -shm files
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
	}()
	if err := os.WriteFile(ballast, make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("fill the disk: %v", err)
	}
	b := NewEmergencyFence(path)
	if err := b.Fence(t.Context()); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("on a full disk: %v", err)
	}
	if got := shell(path, "BEGIN IMMEDIATE"); !strings.Contains(got, "locked") {
		t.Errorf("a writer gets %q", got)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.Fence(t.Context()), b.Close()); err != nil {
		t.Fatal(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(2)"); !strings.Contains(got, "readonly database") {
		t.Errorf("a write gets %q", got)
	}
}

// An EmergencyFence can block writers temporarily: TryHold takes SQLite's write lock, and Release drops it.
// While the EmergencyFence holds the lock, Fence can still mark the database as read-only.
func TestEmergencyFenceHolds(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "a.db")
	shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	b := NewEmergencyFence(path)
	if ok, err := b.TryHold(); ok || err != nil {
		t.Errorf("held what is not open: %v, %v", ok, err)
	}
	if err := b.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(1)"); got != "" {
		t.Errorf("open only, a write gets %q", got)
	}
	for range 2 {
		if ok, err := b.TryHold(); !ok || err != nil {
			t.Fatalf("not held: %v, %v", ok, err)
		}
		if got := shell(path, "INSERT INTO t VALUES(2)"); !strings.Contains(got, "locked") {
			t.Errorf("held, a write gets %q", got)
		}
		if got := shell(path, "SELECT count(*) FROM t"); !strings.HasPrefix(got, "1") {
			t.Errorf("held, a read gets %q", got)
		}
	}
	if err := b.Release(); err != nil {
		t.Fatal(err)
	}
	shell(path, "DELETE FROM t")
	if got := shell(path, "SELECT count(*) FROM t"); got != "0\n" {
		t.Errorf("let go, it reads %q", got)
	}
	if err := errors.Join(b.Hold(t.Context()), b.Fence(t.Context())); err != nil {
		t.Fatal(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(3)"); !strings.Contains(got, "readonly") {
		t.Errorf("shot, a write gets %q", got)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
}

// The test acquires a database's write lock through an EmergencyFence, and then replaces the database file. The
// Fence method must make the new file read-only, and Close must release the write lock.
func TestEmergencyFenceHoldsReplacedFile(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	dir := t.TempDir()
	path, other := filepath.Join(dir, "a.db"), filepath.Join(dir, "b.db")
	for _, p := range []string{path, other} {
		shell(p, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	}
	b := NewEmergencyFence(path)
	if err := b.Hold(t.Context()); err != nil {
		t.Fatal(err)
	}
	if b.Stale() {
		t.Error("it is stale before it was replaced")
	}
	for _, suffix := range []string{"-wal", "-shm"} {
		if err := os.Remove(path + suffix); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Rename(other, path); err != nil {
		t.Fatal(err)
	}
	if !b.Stale() {
		t.Error("replaced, it is not stale")
	}
	if err := b.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := shell(path, "INSERT INTO t VALUES(1)"); !strings.Contains(got, "readonly") {
		t.Errorf("the file that is there now takes a write: %q", got)
	}
	if err := errors.Join(b.Hold(t.Context()), b.Close()); err != nil {
		t.Fatal(err)
	}
	if err := Release(t.Context(), path); err != nil {
		t.Errorf("the write lock was not given up: %v", err)
	}
}

// A revoked wal-index would not suffice, because the first client after the link's return rebuilds it.
func TestEmergencyFenceMarksTheFileBehindAMissingLink(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	shared, link := t.TempDir(), filepath.Join(t.TempDir(), "storage")
	path := filepath.Join(link, "a.db")
	testenv.Must(t, os.Symlink(shared, link))
	shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
	b := NewEmergencyFence(path)
	testenv.Must(t, b.Open(t.Context()))
	testenv.Must(t, os.Remove(link))
	if err := errors.Join(b.Fence(t.Context()), b.Close()); err != nil {
		t.Error(err)
	}
	testenv.Must(t, os.Symlink(shared, link))
	if got := shell(path, "INSERT INTO t VALUES(1)"); !strings.Contains(got, "readonly") {
		t.Errorf("a write after the link's return gets %q", got)
	}
}

func TestEmergencyFenceNeedsNoConnectionWhileTheNodeHasTheDatabaseOpen(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "a.db")
	shell(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); CREATE VIEW v AS SELECT 1")
	node, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{})
	testenv.Must(t, err)
	shell(path, "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = sql || ' IN A NEW WAY' WHERE name = 'v'")
	e := NewEmergencyFence(path)
	defer e.Close()
	testenv.Must(t, e.Open(t.Context()))
	if err := e.db.SchemaError(); err != nil {
		t.Errorf("a connection has parsed the schema: %v", err)
	}
	testenv.Must(t, node.Close())
	testenv.Must(t, e.Fence(t.Context()))
	if got := shell(path, "PRAGMA writable_schema=ON; INSERT INTO t VALUES(1)"); !strings.Contains(got, "readonly database") {
		t.Errorf("a write gets %q, want a read-only error", got)
	}
}
