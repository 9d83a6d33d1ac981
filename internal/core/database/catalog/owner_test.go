package catalog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestNameOfFindsADatabaseByItsFile(t *testing.T) {
	watched, elsewhere := t.TempDir(), t.TempDir()
	tenant, queue := filepath.Join(watched, "kim@example.com", "app.db"), filepath.Join(elsewhere, "queue.sqlite")
	testenv.Must(t, os.Mkdir(filepath.Dir(tenant), 0o755))
	touch(t, tenant)
	touch(t, queue)
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: watched, DBDirNested: true})
	mustScan(t, r)
	var owners FileOwners
	want := func(name, file, applicationsPath string) {
		t.Helper()
		if got := owners.NameOf(r, confirm.File{ID: confirm.FileID(file), Path: applicationsPath}); got != name {
			t.Errorf("NameOf(%s as %s) = %q, want %q", file, applicationsPath, got, name)
		}
	}
	want("kim_40example.com---app", tenant, "/another/mount/kim@example.com/app.db")
	want("", queue, tenant)
	want("", filepath.Join(elsewhere, "missing.db"), tenant)
	testenv.Must(t, r.Register("jobs", queue))
	want("jobs", queue, queue)
	testenv.Must(t, r.Forget("jobs")) // Another node may register it again.
	want("jobs", queue, queue)
}
