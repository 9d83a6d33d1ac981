package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A new container lacks the link that its start script creates. Without such a script, a deploy may be renewing the link.
func TestMissingLinkIsRecreatedOnlyForAnApplication(t *testing.T) {
	t.Parallel()
	file, link := filepath.Join(t.TempDir(), "app.db"), filepath.Join(t.TempDir(), "app.db")
	dbtest.CreateTable(t, file)
	testenv.Must(t, os.Symlink(file, link))
	cfg := Config{Name: "n1", DataDir: t.TempDir(), Databases: []Database{{Path: link}}}
	n := start(t, cfg)
	n.waitServed("app")
	n.stop()
	testenv.Must(t, os.Remove(link))

	n = start(t, cfg)
	n.waitFor("the wait for the link", func() bool { return strings.Contains(n.get("/v1/status"), link+" is missing") })
	n.stop()

	cfg.Exec = "touch " + link + ".started; exec sleep 600"
	start(t, cfg).waitFor("the application's start", func() bool {
		_, err := os.Stat(link + ".started")
		return err == nil
	})
	if to, err := os.Readlink(link); to != file {
		t.Errorf("the link leads to %q (%v), want %s", to, err, file)
	}
}
