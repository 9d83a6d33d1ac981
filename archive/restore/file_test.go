package restore_test

import (
	"bytes"
	"database/sql"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// smallArchive builds a small archive in memory. It returns the store, the expected database contents (a
// World), and a plan that restores the newest state.
func smallArchive(t *testing.T) (*store.Memory, *archivetest.World, *restore.Plan) {
	t.Helper()
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	return st, w, plan
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFileRefusesWhatIsInTheWay(t *testing.T) {
	st, w, plan := smallArchive(t)
	for _, name := range []string{"a.db", "a.db-wal", "a.db-shm", "a.db-journal"} {
		dir := t.TempDir()
		path := filepath.Join(dir, "a.db")
		write(t, filepath.Join(dir, name), "there")
		_, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{})
		if !errors.Is(err, restore.ErrExists) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s is there: %v", name, err)
		}
		if b, err := os.ReadFile(filepath.Join(dir, name)); string(b) != "there" {
			t.Errorf("%s was changed: %q %v", name, b, err)
		}
		if _, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: true}); err != nil {
			t.Errorf("%s is there, with force: %v", name, err)
			continue
		}
		if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 3)) {
			t.Errorf("%s was there: not the database: %v", name, err)
		}
		if entries, _ := os.ReadDir(dir); len(entries) != 1 {
			t.Errorf("%s was there: left are %v", name, entries)
		}
	}
}

// The restored file inherits the owner, group and mode of the file it replaces.
func TestFileKeepsOwnerAndMode(t *testing.T) {
	st, _, plan := smallArchive(t)
	path := filepath.Join(t.TempDir(), "a.db")
	write(t, path, "old")
	uid, gid := os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 1234, 2345
	}
	if err := errors.Join(os.Chown(path, uid, gid), os.Chmod(path, 0o640)); err != nil {
		t.Fatal(err)
	}
	if _, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	var now unix.Stat_t
	if err := unix.Stat(path, &now); err != nil || int(now.Uid) != uid || int(now.Gid) != gid || now.Mode&0o777 != 0o640 {
		t.Errorf("%d:%d %o, %v; want %d:%d 640", now.Uid, now.Gid, now.Mode&0o777, err, uid, gid)
	}
}

func TestFileWithoutRenameFlags(t *testing.T) {
	durabletest.WithoutRenameFlags(t, "^TestFileRemovesLeftoversOfTheDead$")
}

func TestFileReplacesNoOtherThings(t *testing.T) {
	st, _, plan := smallArchive(t)
	dir := t.TempDir()
	if _, err := restore.File(t.Context(), st, plan, dir, restore.FileOptions{Force: true}); !errors.Is(err, restore.ErrExists) {
		t.Errorf("a directory: %v", err)
	}
	if _, err := restore.File(t.Context(), st, plan, filepath.Join(dir, "no", "a.db"), restore.FileOptions{}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}

func TestFileFollowsLinks(t *testing.T) {
	st, w, plan := smallArchive(t)
	dir := t.TempDir()
	real, link := filepath.Join(dir, "real.db"), filepath.Join(dir, "link.db")
	write(t, real, "old")
	if err := os.Symlink("real.db", link); err != nil {
		t.Fatal(err)
	}
	if _, err := restore.File(t.Context(), st, plan, link, restore.FileOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(real); err != nil || !bytes.Equal(b, w.At(1, 3)) {
		t.Errorf("what the link leads to was not replaced: %v", err)
	}
}

// A database that SQLite has open in WAL mode is not replaced, even with Force.
func TestFileReplacesNoOpenDatabase(t *testing.T) {
	st, _, plan := smallArchive(t)
	path := filepath.Join(t.TempDir(), "a.db")
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	for _, statement := range []string{"PRAGMA journal_mode=WAL", "CREATE TABLE t (a)", "INSERT INTO t VALUES (1)"} {
		if _, err := db.Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	_, err = restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: true})
	if !errors.Is(err, restore.ErrInUse) {
		t.Errorf("open: %v", err)
	}
	var n int
	if err := db.QueryRow("SELECT count(*) FROM t").Scan(&n); err != nil || n != 1 {
		t.Errorf("afterwards: %d rows, %v", n, err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: true}); err != nil {
		t.Errorf("closed: %v", err)
	}
}

func TestFileRemovesLeftoversOfTheDead(t *testing.T) {
	st, _, plan := smallArchive(t)
	dir := t.TempDir()
	dead, alive := filepath.Join(dir, ".lsnode-restore-a.db-123"), filepath.Join(dir, ".lsnode-restore-a.db-456")
	other, user := filepath.Join(dir, ".lsnode-restore-b.db-123"), filepath.Join(dir, ".lsnode-restore-a.db-mine")
	for _, name := range []string{dead, alive, other, user} {
		write(t, name, "x")
	}
	f, err := os.Open(alive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if _, err := restore.File(t.Context(), st, plan, filepath.Join(dir, "a.db"), restore.FileOptions{}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{dead: false, alive: true, other: true, user: true} {
		if _, err := os.Lstat(name); (err == nil) != want {
			t.Errorf("%s is there: %v, want %v", filepath.Base(name), err == nil, want)
		}
	}
}

// A failed restore leaves no new files, and with Force it leaves the old database unchanged.
func TestFileLeavesNothingAfterAnError(t *testing.T) {
	st, w, plan := smallArchive(t)
	key := w.Key(1, 0, 2, 3)
	st.Corrupt(key, content(t, st, key)[:200])
	for _, force := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, "a.db")
		if force {
			write(t, path, "old")
		}
		_, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: force})
		if !errors.Is(err, restore.ErrDamaged) || !strings.Contains(err.Error(), key) {
			t.Errorf("%v", err)
		}
		entries, _ := os.ReadDir(dir)
		if b, _ := os.ReadFile(path); force && (string(b) != "old" || len(entries) != 1) || !force && len(entries) != 0 {
			t.Errorf("with force %v: left are %v", force, entries)
		}
	}
}

func TestFileOnAFullDisk(t *testing.T) {
	if err := unix.Access("/dev/full", unix.W_OK); err != nil {
		testenv.Missing(t, testenv.Kernel, "needs /dev/full")
	}
	st, _, plan := smallArchive(t)
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	if _, err := restore.Write(t.Context(), st, plan, full, restore.Options{}); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("%v", err)
	}
}

// A file restored by File survives a power loss, regardless of which unsynced writes reached the disk.
func TestFileSurvivesPowerLoss(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	if why := testcluster.DiskMissing(); why != "" {
		testenv.Missing(t, testenv.Loop, "%s", why)
	}
	st, w, plan := smallArchive(t)
	seed := testenv.Seed(t)
	rng, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
	disk, err := testcluster.NewDisk(filepath.Join(dir, "image"), filepath.Join(dir, "disk"), 16<<20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.PowerOff(); err != nil {
			t.Error(err)
		}
	})
	path := filepath.Join(dir, "disk", "a.db")
	for round := range 6 {
		if _, err := restore.File(t.Context(), st, plan, path, restore.FileOptions{Force: round > 0}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(disk.Fail(rng), disk.PowerOff(), disk.PowerOn()); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 3)) {
			t.Fatalf("round %d: %d bytes are not the database: %v", round, len(b), err)
		}
		// Overwrite the restored file, so that the next iteration starts with wrong content. Otherwise that
		// iteration would pass even if its own restore never reached the disk.
		write(t, path, "something else")
	}
}

// An application that opens a missing database leaves an empty file, and a deletion can leave a dangling link.
func TestFileReplacesEmptyFileAndFollowsLink(t *testing.T) {
	st, w, plan := smallArchive(t)
	for _, empty := range []bool{true, false} {
		link, path := filepath.Join(t.TempDir(), "link.db"), filepath.Join(t.TempDir(), "a.db")
		if empty {
			write(t, path, "")
		}
		if err := os.Symlink(path, link); err != nil {
			t.Fatal(err)
		}
		_, err := restore.File(t.Context(), st, plan, link, restore.FileOptions{})
		if b, _ := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 3)) {
			t.Errorf("empty %t: restored %d bytes, %v", empty, len(b), err)
		}
	}
}
