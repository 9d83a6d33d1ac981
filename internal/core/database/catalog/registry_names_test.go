package catalog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A scan skips symbolic links, which could lead out of the watched directory, as well as directories and
// names that cannot be escaped.
func TestWatchedDirectoryIsNotLeft(t *testing.T) {
	dir := t.TempDir()
	watched := filepath.Join(dir, "watched")
	testenv.Must(t, os.Mkdir(watched, 0o755))
	touch(t, filepath.Join(dir, "secret.db"))
	testenv.Must(t, os.Symlink(filepath.Join(dir, "secret.db"), filepath.Join(watched, "link.db")))
	testenv.Must(t, os.Symlink("/dev/zero", filepath.Join(watched, "zero.db")))
	testenv.Must(t, os.Mkdir(filepath.Join(watched, "directory.db"), 0o755))
	touch(t, filepath.Join(watched, "good.db"))
	for _, name := range dbtest.Hostile {
		if strings.ContainsAny(name, "/\x00") || len(name) > 250 || strings.Trim(name, ".") == "" {
			continue // Skip names that would give an invalid or hidden file name.
		}
		touch(t, filepath.Join(watched, name+".db"))
	}
	r := registryAt(t, config.Config{DataDir: dir, DBDir: watched})
	testenv.Must(t, r.Scan())
	for name, path := range r.Local() {
		if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() || !walstream.ValidName(name) || r.replicaPath(name, "") != path {
			t.Errorf("database %q is at %q (%v), and its replicas at %q", name, path, err, r.replicaPath(name, ""))
		}
	}
	if got := r.Refusals(); len(got) != 7 || r.Local()["good"] == "" {
		t.Errorf("found %q, rejected %q", r.Local(), got)
	}
}

// The refusal of a link recommends --db, so following that advice must end the refusal.
func TestConfiguredLinkInWatchedDirectoryIsNotRefused(t *testing.T) {
	watched, target := t.TempDir(), filepath.Join(t.TempDir(), "real.db")
	link := filepath.Join(watched, "app.db")
	touch(t, target)
	testenv.Must(t, os.Symlink(target, link))
	for path, refusals := range map[string]int{link: 0, target: 0, target + ".other": 1} {
		r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: watched, Databases: []config.Database{{Name: "app", Path: path}}})
		mustScan(t, r)
		if len(r.Refusals()) != refusals || r.Found("app") {
			t.Errorf("--db app=%s: refused %q, want %d refusals; followed the link: %t", path, r.Refusals(), refusals, r.Found("app"))
		}
	}
}
