package daemon

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestArchiveRecordsWhichDatabasesLayInDBDir(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		root, elsewhere := t.TempDir(), t.TempDir()
		h := newTenantHost(t, root, "n1")
		h.cfg.Databases = []Database{{Name: "orders", Path: filepath.Join(elsewhere, "orders.sqlite")}, {Name: "named", Path: h.path("named")}}
		for _, db := range h.cfg.Databases {
			dbtest.CreateTable(t, db.Path)
		}
		h.start().create("tenant", 4096, 1)
		h.awaitArchived("orders")
		h.awaitArchived("named")
		st, err := dir.New(filepath.Join(root, "archive"), nil)
		testenv.Must(t, err)
		for _, c := range []struct {
			name, dbDir        string
			inDBDir, misplaced bool
		}{
			{"tenant", "/srv/new", true, false},
			{"named", "/srv/new", true, false},
			{"orders", h.cfg.DBDir, false, true},
			{"orders", elsewhere, false, false},
		} {
			p := archiving.LastPlacement([]archiving.Backup{{Unreadable: true}, archiving.ReadBackup(t.Context(), st, c.name)})
			if p.InDBDir != c.inDBDir {
				t.Errorf("%s: InDBDir = %t, want %t", c.name, p.InDBDir, c.inDBDir)
			}
			if got := p.Misplaced(Config{DBDir: c.dbDir}, c.name); got != c.misplaced {
				t.Errorf("%s with --db-dir %s: Misplaced = %t, want %t", c.name, c.dbDir, got, c.misplaced)
			}
		}

		// A host without flags does not know where the application has its databases.
		bare, _ := h.recoverOnto("n2")
		bare.restartWith()
		dbtest.SQLite(t, bare.database("orders").Path, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(2)")
		bare.waitFor("a manifest without a record", func() bool {
			p := archiving.ReadBackup(t.Context(), st, "orders").Placement
			return p == archiving.Placement{File: "orders.sqlite"}
		})
	})
}
