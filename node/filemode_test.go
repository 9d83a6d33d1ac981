package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
)

// A database that only its owner can read keeps that mode, unless FileMode is set.
func TestPrivateFileStaysPrivate(t *testing.T) { virtualtest.Run(t, testPrivateFileStaysPrivate) }

func testPrivateFileStaysPrivate(t *testing.T) {
	for _, asked := range []os.FileMode{0, 0o660} {
		want := os.FileMode(0o600)
		if asked != 0 {
			want = asked
		}
		path := filepath.Join(t.TempDir(), "app.db")
		dbtest.CreateTable(t, path)
		dbtest.Must(t, os.Chmod(path, 0o600))
		r := start(t, Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), FileMode: asked, Databases: []Database{{Name: "app", Path: path}}})
		r.waitFor("capture", func() bool { return r.state("app") == api.StatePrimary })
		for _, suffix := range []string{"", "-wal", "-shm"} {
			info, err := os.Stat(path + suffix)
			dbtest.Must(t, err)
			if info.Mode() != want {
				t.Errorf("mode %o asked for: that of app.db%s is %o", asked, suffix, info.Mode())
			}
		}
		r.stop()
	}
}
