package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A database that only its owner can read keeps that mode, unless FileMode is set to another than the default.
func TestPrivateFileStaysPrivate(t *testing.T) { virtualtest.Run(t, testPrivateFileStaysPrivate) }

func testPrivateFileStaysPrivate(t *testing.T) {
	for _, asked := range []os.FileMode{0, 0o644, 0o660} {
		want := os.FileMode(0o600)
		if asked == 0o660 {
			want = asked
		}
		path := filepath.Join(t.TempDir(), "app.db")
		dbtest.CreateTable(t, path)
		testenv.Must(t, os.Chmod(path, 0o600))
		r := start(t, Config{Name: "n1", DataDir: filepath.Join(t.TempDir(), "data"), FileMode: asked, Databases: []Database{{Name: "app", Path: path}}})
		r.waitFor("capture", func() bool { return r.state("app") == api.StatePrimary })
		wantMode(t, path, want)
		r.stop()
	}
}

func TestNewReplicaIsNoMoreOpenThanOriginal(t *testing.T) {
	for _, tt := range []struct{ original, configured, want os.FileMode }{
		{0o660, 0, 0o640}, {0o600, 0, 0o600}, {0o666, 0, 0o644}, {0o600, 0o664, 0o664}, {0o640, 0o644, 0o644},
	} {
		t.Run(fmt.Sprintf("%o with %o", tt.original, tt.configured), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				dir := t.TempDir()
				n1, original := startPrimary(t, dir)
				testenv.Must(t, os.Chmod(original, tt.original))
				token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
				testenv.Must(t, err)
				path := filepath.Join(t.TempDir(), "app.db")
				n2 := start(t, Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Token: strings.TrimSpace(string(token)),
					Peers: []string{n1.peer()}, FileMode: tt.configured, Databases: []Database{{Path: path}}})
				n2.waitFor("the replica", func() bool { return n2.state("app") == api.StateStreaming })
				wantMode(t, path, tt.want)
			})
		})
	}
}

func wantMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		info, err := os.Stat(path + suffix)
		testenv.Must(t, err)
		if info.Mode() != want {
			t.Errorf("%s has mode %o, want %o", info.Name(), info.Mode(), want)
		}
	}
}

// privatePrimary starts a primary whose database has mode 0600, and returns the configuration of a replica at path.
func privatePrimary(t *testing.T, path string) Config {
	dir := t.TempDir()
	n1, original := startPrimary(t, dir)
	testenv.Must(t, os.Chmod(original, 0o600))
	token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
	testenv.Must(t, err)
	return Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Token: strings.TrimSpace(string(token)), Nonvoter: true,
		Peers: []string{n1.peer()}, Databases: []Database{{Path: path}}}
}

func TestReusedFileIsPrivateUntilAModeIsSet(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "app.db")
		dbtest.SQLite(t, path, "CREATE TABLE early(x)")
		testenv.Must(t, os.Chmod(path, 0o644))
		cfg := privatePrimary(t, path)
		for _, cfg.FileMode = range []os.FileMode{0, 0o644} {
			n2 := start(t, cfg)
			n2.waitServed("app")
			wantMode(t, path, cfg.FileMode|0o600)
			n2.stop()
		}
	})
}

func TestFileMovedOverPrivateReplicaBecomesPrivate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "app.db")
		n2 := start(t, privatePrimary(t, path))
		n2.waitServed("app")
		dbtest.SQLite(t, path+".new", "PRAGMA journal_mode=WAL; CREATE TABLE other(x); INSERT INTO other VALUES (1)")
		testenv.Must(t, os.Chmod(path+".new", 0o644))
		testenv.Must(t, os.Rename(path+".new", path))
		n2.waitFor("the private mode", func() bool {
			info, err := os.Stat(path)
			return err == nil && info.Mode() == 0o600
		})
		n2.waitServed("app")
		wantMode(t, path, 0o600)
	})
}

func TestRootLeavesReplicaToTheApplication(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "give files to another user")
	}
	const user, group = 4711, 4712
	for _, name := range []string{"new directory", "replaced file"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			owned := t.TempDir()
			path := filepath.Join(owned, "a", "b", "app.db")
			if name == "replaced file" {
				path = filepath.Join(owned, "app.db")
				dbtest.SQLite(t, path, "PRAGMA page_size=1024; CREATE TABLE early(x)")
				owned = path
			}
			testenv.Must(t, os.Chown(owned, user, group))
			start(t, privatePrimary(t, path)).waitServed("app")
			wantMode(t, path, 0o600)
			for _, suffix := range []string{"", "-wal", "-shm"} {
				var st syscall.Stat_t
				if err := syscall.Stat(path+suffix, &st); err != nil || st.Uid != user || st.Gid != group {
					t.Errorf("app.db%s belongs to %d:%d (%v)", suffix, st.Uid, st.Gid, err)
				}
			}
		})
	}
}
