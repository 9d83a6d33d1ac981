package catalog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tree returns the path of a directory and of everything below it.
func tree(t *testing.T, dir string) (paths []string) {
	t.Helper()
	testenv.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	return paths
}

// A hostile database name is rejected and creates no file, whether it comes from a register request,
// another node or the configuration.
func TestNamesStayInTheirDirectory(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "file.db"), nil, 0o600))
	cfg := config.Config{DataDir: filepath.Join(dir, "a", "b", "data"), DBDir: filepath.Join(dir, "a", "b", "copies")}
	testenv.Must(t, os.MkdirAll(cfg.DataDir, 0o755))
	testenv.Must(t, os.MkdirAll(cfg.DBDir, 0o755))
	known, err := Open(cfg, noFileName)
	testenv.Must(t, err)
	set := &Set{Config: &cfg, Registry: known}
	before := tree(t, dir)
	for _, name := range dbtest.Hostile {
		if err := known.Register(name, filepath.Join(dir, "file.db")); !errors.Is(err, api.ErrRefused) {
			t.Errorf("register %.40q: %v", name, err)
		}
		if d, err := set.Get(name); err == nil {
			t.Errorf("a database %.40q is at %s", name, d.Path)
		}
		if cfg := (config.Config{Name: "n1", DataDir: "/d", Databases: []config.Database{{Name: name, Path: "/x"}}}); name != "" && cfg.Validate() == nil {
			t.Errorf("a database may be configured as %.40q", name)
		}
	}
	if after := tree(t, dir); len(after) != len(before) {
		t.Errorf("there are %q, were %q", after, before)
	}
}
