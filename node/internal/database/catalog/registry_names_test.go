package catalog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
)

// A scan skips symbolic links, which could lead out of the watched directory, as well as directories and
// invalid names.
func TestWatchedDirectoryIsNotLeft(t *testing.T) {
	dir := t.TempDir()
	watched := filepath.Join(dir, "watched")
	dbtest.Must(t, os.Mkdir(watched, 0o755))
	touch(t, filepath.Join(dir, "secret.db"))
	dbtest.Must(t, os.Symlink(filepath.Join(dir, "secret.db"), filepath.Join(watched, "link.db")))
	dbtest.Must(t, os.Symlink("/dev/zero", filepath.Join(watched, "zero.db")))
	dbtest.Must(t, os.Mkdir(filepath.Join(watched, "directory.db"), 0o755))
	touch(t, filepath.Join(watched, "good.db"))
	for _, name := range dbtest.Hostile {
		if strings.ContainsAny(name, "/\x00") || len(name) > 250 || strings.Trim(name, ".") == "" {
			continue // Skip names that would give an invalid or hidden file name.
		}
		touch(t, filepath.Join(watched, name+".db"))
	}
	r := registryAt(t, config.Config{DataDir: dir, DBDir: watched})
	dbtest.Must(t, r.Scan())
	if got := r.Local(); len(got) != 1 || got["good"] != filepath.Join(watched, "good.db") {
		t.Errorf("taken are %q", got)
	}
	if got := r.Refusals(); len(got) < 10 {
		t.Errorf("of the others only these are told of: %q", got)
	}
}
