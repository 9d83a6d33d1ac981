package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lsnode.so looks beside the file that a link leads to. It must find a socket there, or a record that the node has none.
func TestExtensionFindsASocketOrARecordWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	shared, tenants := t.TempDir(), t.TempDir()
	if errors.Is(unix.Setxattr(shared, "user.test", nil, 0), unix.ENOTSUP) {
		t.Skip("the file system has no extended attributes")
	}
	file, link := filepath.Join(shared, "real.db"), filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, file)
	testenv.Must(t, os.Symlink(file, link))
	attributes := map[string]string{shared: "user.lsnode.unserved.real.db", tenants: "user.lsnode.unserved.*"}
	expectRecords := func(when string, want bool) {
		t.Helper()
		for dir, attribute := range attributes {
			if _, err := unix.Getxattr(dir, attribute, nil); (err == nil) != want {
				t.Errorf("%s: %s exists = %t, want %t", when, attribute, err == nil, want)
			}
		}
	}
	cfg := Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), Databases: []Database{{Name: "app", Path: link}},
		DBDir: tenants, Embedded: true}
	for _, cfg.Extension = range []bool{false, true, false} {
		r := start(t, cfg)
		r.waitFor("a primary", func() bool { return r.state("app") == api.StatePrimary })
		expectRecords("while the node runs", !cfg.Extension)
		if _, err := os.Lstat(extension.SocketPath(file)); (err == nil) != cfg.Extension {
			t.Errorf("the socket exists = %t, want %t", err == nil, cfg.Extension)
		}
		r.stop()
		expectRecords("after a stop", false)
		for dir, attribute := range attributes { // as a killed node leaves them
			testenv.Must(t, unix.Setxattr(dir, attribute, []byte("1"), 0))
		}
	}
}
