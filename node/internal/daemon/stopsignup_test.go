package daemon

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	storeopen "github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSingleVoterArchivesATenantCreatedJustBeforeItsStop(t *testing.T) {
	createEmpty := func(h *tenantHost, name string) {
		testenv.Must(h.t, os.WriteFile(h.path(name), nil, 0o644))
		h.waitFor("the empty file", func() bool { return h.state(name) == api.StateUnmade })
	}
	for name, prepare := range map[string]func(*tenantHost){
		"a new file":            func(*tenantHost) {},
		"a file that was empty": func(h *tenantHost) { createEmpty(h, "shop") },
		"the name of a deleted tenant": func(h *tenantHost) {
			h.create("shop", 4096, 1)
			_, err := h.node.Load().registrar.Delete(h.t.Context(), "shop")
			testenv.Must(h.t, err)
		},
		"beside files without commits": func(h *tenantHost) {
			createEmpty(h, "empty")
			createEmpty(h, "import")
			dbtest.NewApplication(h.t, h.path("import")).Run("PRAGMA cache_size=1; BEGIN; CREATE TABLE t AS SELECT randomblob(500000);")
			testenv.Must(h.t, os.WriteFile(h.path("garbage"), []byte("not a database"), 0o644))
		},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			h := newTenantHost(t, t.TempDir(), "n1").start()
			h.create("first", 4096, 1)
			prepare(h)
			dbtest.SQLite(t, h.path("shop"), "PRAGMA busy_timeout=10000; CREATE TABLE t AS SELECT 2 AS a")
			h.stop()

			st, err := storeopen.Open(t.Context(), h.cfg.Archive, storeopen.Options{})
			testenv.Must(t, err)
			p, err := restore.Find(t.Context(), st, "shop", restore.Target{})
			testenv.Must(t, err)
			path := filepath.Join(t.TempDir(), "restored.db")
			_, err = restore.File(t.Context(), st, p.Plan, path, restore.FileOptions{})
			testenv.Must(t, err)
			dbtest.WantRows(t, path, "2")
		})
	}
}
