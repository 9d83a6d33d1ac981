package dbfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

func TestMountedAlone(t *testing.T) {
	path, other := filepath.Join(t.TempDir(), "app.db"), filepath.Join(t.TempDir(), "other.db")
	for _, p := range []string{path, other} {
		testenv.Must(t, os.WriteFile(p, nil, 0o600))
	}
	l, missing := Location{Path: path}, Location{Path: path + "-none"}
	if l.mountedAlone() || missing.mountedAlone() {
		t.Error("an ordinary file is taken for one that is mounted")
	}
	if err := unix.Mount(other, path, "", unix.MS_BIND, ""); err != nil {
		testenv.Missing(t, testenv.Root, "mounting needs root: %v", err)
	}
	defer func() { testenv.Must(t, unix.Unmount(path, unix.MNT_DETACH)) }()
	if !l.mountedAlone() {
		t.Error("a file that is mounted by itself is taken for an ordinary one")
	}
}
