package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

func TestNewReplicaIsNoMoreOpenThanOriginal(t *testing.T) {
	for _, tt := range []struct{ original, configured, want os.FileMode }{
		{0o660, 0, 0o640}, {0o600, 0, 0o600}, {0o666, 0, 0o644}, {0o600, 0o664, 0o664},
	} {
		t.Run(fmt.Sprintf("%o with %o", tt.original, tt.configured), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				dir := t.TempDir()
				n1, original := startPrimary(t, dir)
				dbtest.Must(t, os.Chmod(original, tt.original))
				token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
				dbtest.Must(t, err)
				path := filepath.Join(t.TempDir(), "app.db")
				n2 := start(t, Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Token: strings.TrimSpace(string(token)),
					Peers: []string{n1.peer()}, FileMode: tt.configured, Databases: []Database{{Path: path}}})
				n2.waitFor("the replica", func() bool { return n2.state("app") == api.StateStreaming })
				for _, suffix := range []string{"", "-wal", "-shm"} {
					info, err := os.Stat(path + suffix)
					dbtest.Must(t, err)
					if info.Mode() != tt.want {
						t.Errorf("app.db%s has mode %o, want %o", suffix, info.Mode(), tt.want)
					}
				}
			})
		})
	}
}
