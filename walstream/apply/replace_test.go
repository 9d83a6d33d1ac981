package apply_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// Create works on a file system that does not support renameat2 flags. This test reruns the main tests of
// Create with those flags disabled.
func TestCreateWithoutRenameFlags(t *testing.T) {
	durabletest.WithoutRenameFlags(t, "^TestCreate(|Refuses|ReplacesEmptyFile|From|LikeTheFileBefore)$")
}

// TestCreateLikeTheFileBefore checks that a new replica inherits the owner, group and mode of the previous file
// at its path. In one case the replica replaces that file directly. In the other, a placeholder replaces the
// file first, and the replica replaces the placeholder.
func TestCreateLikeTheFileBefore(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k integer primary key, v)", "insert into t values(1,'one')")
	uid, gid := os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 1234, 2345
	}
	for _, aside := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "copy.db")
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chown(path, uid, gid), os.Chmod(path, 0o640)); err != nil {
			t.Fatal(err)
		}
		if aside {
			old, err := os.Stat(path)
			if err := errors.Join(err, os.Remove(path), apply.CreatePlaceholderLike(path, old)); err != nil {
				t.Fatal(err)
			}
		}
		if err := apply.Create(t.Context(), path, &first.Header, first.Pages, apply.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if st := info.Sys().(*syscall.Stat_t); int(st.Uid) != uid || int(st.Gid) != gid || info.Mode() != 0o640 {
			t.Errorf("put aside: %v: %d:%d %o, want %d:%d 640", aside, st.Uid, st.Gid, info.Mode(), uid, gid)
		}
	}
}

// TestWrittenOverIsLeftAlone copies another database over a replica. A background checkpoint must not write the
// replica's pages into that database. The result would look like a damaged replica, and the node would repair
// it instead of saving the database in quarantine for the operator.
func TestWrittenOverIsLeftAlone(t *testing.T) {
	for _, noticed := range []bool{false, true} {
		s, first := newSource(t, 4096, "create table t(v)")
		var rounds atomic.Int32
		c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) {
			c.IdleAfter, c.Checkpointed = time.Millisecond, func(error) { rounds.Add(1) }
		})
		c.mustApply(t, s.step(t, "insert into t values(1)"))
		path := filepath.Join(t.TempDir(), "other.db")
		shell(t, path, "pragma journal_mode=wal; create table other(v); insert into other values(zeroblob(20000))")
		other, err := os.ReadFile(path)
		_, err2 := c.db.Touched()
		if err := errors.Join(err, err2, os.WriteFile(c.path, other, 0o600)); err != nil {
			t.Fatal(err)
		}
		if noticed {
			if touched, err := c.db.Touched(); !touched || err != nil {
				t.Fatalf("touched: %t, %v", touched, err)
			}
			c.Distrust()
		}
		stop := c.run(t)
		testenv.Eventually(t, "a time for a checkpoint", func() bool { return rounds.Load() > 0 })
		stop()
		if now, err := os.ReadFile(c.path); err != nil || !bytes.Equal(now, other) {
			t.Errorf("noticed %t: the other file was changed; error %v", noticed, err)
		}
	}
}
