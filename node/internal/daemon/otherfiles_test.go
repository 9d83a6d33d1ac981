package daemon

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRestartAppWarnsOfAFileThatTheReleaseHasWritten(t *testing.T) {
	t.Parallel()
	path, release := filepath.Join(t.TempDir(), "app.db"), t.TempDir()
	dbtest.CreateTable(t, path)
	host := start(t, Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Name: "app", Path: path}}, ExecDir: release,
		Exec: "sleep 0.1; if test -e template; then cp template db.sqlite3; fi; exec sleep 600", ExecSupervise: true})
	host.waitServed("app")
	n := host.node.Load()
	host.waitFor("the application", func() bool { return n.app.Status().State == api.ApplicationRunning })
	restart := func() (warning string) {
		end := n.RestartApp(t.Context(), api.RestartApp{Timeout: time.Minute}, func(step api.RestartStep) { warning += step.Text })
		if end.Step != api.RestartDone {
			t.Fatalf("the restart has failed: %+v", end)
		}
		return warning
	}
	if warning := restart(); warning != "" {
		t.Errorf("warning = %q, want none", warning)
	}
	dbtest.CreateTable(t, release+"/template")
	testenv.Eventually(t, "a warning about only the written file", func() bool {
		return strings.Contains(restart(), "SQLite file "+release+"/db.sqlite3, which")
	})
}
