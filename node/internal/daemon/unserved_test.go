package daemon

import (
	"hash/fnv"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lsnode.so looks beside the file that a link leads to. It must find a socket there, or a mark that the node has none.
func TestExtensionFindsASocketOrAMarkWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	shared, tenants := t.TempDir(), t.TempDir()
	file, link := filepath.Join(shared, "real.db"), filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, file)
	testenv.Must(t, os.Symlink(file, link))
	expectMarks := func(when string, want bool) {
		t.Helper()
		for dir, name := range map[string]string{shared: "real.db", tenants: "*"} {
			if got := isMarked(t, dir, name); got != want {
				t.Errorf("%s: %s is marked = %t, want %t", when, name, got, want)
			}
		}
	}
	cfg := Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), Databases: []Database{{Name: "app", Path: link}},
		DBDir: tenants, Embedded: true}
	for _, cfg.Extension = range []bool{false, true, false} {
		r := start(t, cfg)
		r.waitFor("a primary", func() bool { return r.state("app") == api.StatePrimary })
		expectMarks("while the node runs", !cfg.Extension)
		if _, err := os.Lstat(extension.SocketPath(file)); (err == nil) != cfg.Extension {
			t.Errorf("the socket exists = %t, want %t", err == nil, cfg.Extension)
		}
		r.stop()
		expectMarks("after a stop", false)
		const record = "user.lsnode.unserved.real.db"
		if _, err := unix.Getxattr(shared, record, nil); err == nil {
			t.Error("a record outlasts the node's stop")
		}
		_ = unix.Setxattr(shared, record, []byte("1"), 0) // as a killed node leaves it, if the file system can store it
	}
}

// isMarked reports whether a node holds the lock that lsnode.so tests for a name in a directory. Copies of lsnode.so outlive
// an upgrade, so the offset must not change.
func isMarked(t *testing.T, path, name string) bool {
	t.Helper()
	dir, err := os.Open(path)
	testenv.Must(t, err)
	defer dir.Close()
	h := fnv.New64a()
	h.Write([]byte(name))
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 1<<61 | int64(h.Sum64()>>3), Len: 1}
	testenv.Must(t, unix.FcntlFlock(dir.Fd(), unix.F_GETLK, &lock))
	return lock.Type != unix.F_UNLCK
}
