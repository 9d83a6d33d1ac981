package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStopSucceedsIfItSavesARemovedWAL(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		app := filepath.Join(testenv.Tmpfs(t, t.TempDir(), 2<<20), "app.db")
		dbtest.CreateTable(t, app)
		n := start(t, Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Path: app}}, Archive: "file://" + t.TempDir()})
		n.waitServed("app")
		reader := dbtest.NewApplication(t, app)
		reader.Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
		dbtest.SQLite(t, app, "INSERT INTO t VALUES(1); CREATE TABLE large AS SELECT randomblob(500000)")
		testenv.Must(t, n.node.Load().Archived(t.Context(), "app"))
		dbtest.Run(t, "sh", "-c", `cat /dev/zero >"$0.filler"; rm "$0-wal"`, app)
		n.waitFor("the rescue to wait", func() bool { return strings.Contains(n.database("app").Error, "not lsnode") })
		reader.Kill()
		testenv.Must(t, os.Remove(app+".filler"))
		n.stop()
		dbtest.WantRows(t, app, "1")
	})
}
