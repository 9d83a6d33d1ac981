package catalog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestNodeOwnsOnlyFormerFilesInItsDirectories(t *testing.T) {
	root := t.TempDir()
	at := func(path string) string { return filepath.Join(root, path) }
	for _, dir := range []string{"data/db", "data2/db", "tenants"} {
		testenv.Must(t, os.MkdirAll(at(dir), 0o700))
	}
	testenv.Must(t, os.Symlink(at("data"), at("alias")))
	testenv.Must(t, os.Symlink(at("data2/db/app.db"), at("data/db/link.db")))
	files := newFormerFiles(config.Config{DataDir: at("data"), DBDir: at("tenants")}, registryFile{})
	for path, want := range map[string]bool{
		"data/db/app.db": true, "alias/db/app.db": true, "tenants/a/app.db": true,
		"data2/db/app.db": false, "data/db/link.db": false, "app.db": false,
	} {
		if got := files.owns(at(path)); got != want {
			t.Errorf("owns(%s) = %t, want %t", path, got, want)
		}
	}
}
