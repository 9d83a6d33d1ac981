package catalog

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
)

func TestNestedDirectory(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"top.db", "a--b.db", "t1/app.db", "t2/app.sqlite", "t2/sub/more.db", "t--3/app.db", "-t4/app.db", "t5/x--y.db", ".hidden/app.db", "t6/two words.db"} {
		dbtest.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		touch(t, filepath.Join(dir, name))
	}
	dbtest.Must(t, os.Symlink(filepath.Join(dir, "t1"), filepath.Join(dir, "linked")))
	flat := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	mustScan(t, flat)
	if got := flat.Local(); len(got) != 2 || len(flat.Refusals()) != 0 {
		t.Errorf("without folders: took %v, refused %v", got, flat.Refusals())
	}
	cfg := config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true}
	r := registryAt(t, cfg)
	mustScan(t, r)
	want := map[string]string{"top": "top.db", "a--b": "a--b.db", "t1--app": "t1/app.db", "t2--app": "t2/app.sqlite", "t2--sub--more": "t2/sub/more.db"}
	got := r.Local()
	for name, file := range want {
		if got[name] != filepath.Join(dir, file) {
			t.Errorf("%s is %q", name, got[name])
		}
	}
	refused := r.Refusals()
	for what, why := range map[string]string{"t--3": "rename it", "-t4": "rename it", "t5/x--y.db": "rename it", "t6/two words.db": "invalid database name", "linked": "symbolic link"} {
		if !strings.Contains(refused[what], why) {
			t.Errorf("%s: refused with %q", what, refused[what])
		}
	}
	if len(got) != len(want) || len(refused) != 5 {
		t.Errorf("took %v, refused %v", got, refused)
	}
	dbtest.Must(t, os.Rename(filepath.Join(dir, "t--3"), filepath.Join(dir, "t3")))
	mustScan(t, r)
	if why, still := r.Refusals()["t--3"]; still || r.Local()["t3--app"] == "" {
		t.Errorf("a folder that was renamed is refused still: %s", why)
	}
}

// Databases in new subdirectories are found, even if they are created before the subdirectory is watched.
func TestWatchedFolders(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- watchDirectory(ctx, dir, func() []string { _ = r.Scan(); return r.ScannedDirs() })
	}()
	for _, name := range []string{"t1/app.db", "t2/sub/app.db", "t1/later.db"} {
		changed := r.Changed()
		dbtest.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		touch(t, filepath.Join(dir, name))
		dbtest.Within(t, changed, name)
	}
	cancel()
	dbtest.Must(t, <-done)
}

// The watcher keeps finding databases after a watched directory is removed or renamed, and then created again.
func TestWatchedFolderDisappears(t *testing.T) {
	for name, remove := range map[string]func(string) error{
		"removed": os.Remove,
		"renamed": func(path string) error { return os.Rename(path, path+"-old") },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			sub := filepath.Join(dir, "t1")
			dbtest.Must(t, os.Mkdir(sub, 0o700))
			r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done, watching, scans := make(chan error, 1), make(chan struct{}), 0
			go func() {
				done <- watchDirectory(ctx, dir, func() []string {
					_ = r.Scan()
					// By the second scan, the subdirectory is being watched.
					if scans++; scans == 2 {
						close(watching)
					}
					return r.ScannedDirs()
				})
			}()
			dbtest.Within(t, watching, "the watch on the subdirectory")
			dbtest.Must(t, remove(sub))
			dbtest.Must(t, os.Mkdir(sub, 0o700))
			for _, name := range []string{"a.db", "b.db", "c.db"} {
				changed := r.Changed()
				touch(t, filepath.Join(sub, name))
				dbtest.Within(t, changed, name)
			}
			cancel()
			dbtest.Must(t, <-done)
		})
	}
}
