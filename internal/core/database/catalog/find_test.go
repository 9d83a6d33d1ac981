package catalog

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestNestedDirectory(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"top.db", "a--b.db", "t1/app.db", "t2/app.sqlite", "t2/sub/more.db", "t--3/app.db", "-t4/app.db", "t5/x--y.db", ".hidden/app.db", "t6/two words.db", "t7/a\nb.db", "t8/" + strings.Repeat("x", 61) + ".db"} {
		testenv.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		touch(t, filepath.Join(dir, name))
	}
	testenv.Must(t, os.Symlink(filepath.Join(dir, "t1"), filepath.Join(dir, "linked")))
	flat := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	mustScan(t, flat)
	if got := flat.Local(); len(got) != 2 || len(flat.Refusals()) != 0 {
		t.Errorf("without folders: took %v, refused %v", got, flat.Refusals())
	}
	cfg := config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true}
	r := registryAt(t, cfg)
	mustScan(t, r)
	want := map[string]string{"top": "top.db", "a--b": "a--b.db", "t1--app": "t1/app.db", "t2--app": "t2/app.sqlite", "t2--sub--more": "t2/sub/more.db",
		"t-_2d3---app": "t--3/app.db", "_2dt4---app": "-t4/app.db", "t5--x-_2dy---": "t5/x--y.db", "t6--two_20words---": "t6/two words.db"}
	got := r.Local()
	for name, file := range want {
		if got[name] != filepath.Join(dir, file) {
			t.Errorf("%s is %q", name, got[name])
		}
	}
	refused := r.Refusals()
	for what, why := range map[string]string{"t7/a\nb.db": "unprintable", "t8/" + strings.Repeat("x", 61) + ".db": "longer than 64", "linked": "symbolic link"} {
		if !strings.Contains(refused[what], why) {
			t.Errorf("%s: refused with %q", what, refused[what])
		}
	}
	if len(got) != len(want) || len(refused) != 3 {
		t.Errorf("took %v, refused %v", got, refused)
	}
	testenv.Must(t, os.Rename(filepath.Join(dir, "t7/a\nb.db"), filepath.Join(dir, "t7/ab.db")))
	mustScan(t, r)
	if why, still := r.Refusals()["t7/a\nb.db"]; still || r.Local()["t7--ab"] == "" {
		t.Errorf("a file that was renamed is still rejected: %s", why)
	}
}

// A file that the operator has named keeps that name, and is not replicated again under an escaped one.
func TestChosenNameWinsOverEscapedName(t *testing.T) {
	dir := t.TempDir()
	at := func(file string) string { return filepath.Join(dir, file) }
	for _, file := range []string{"a@x.db", "b@x.db", "c@x.db", "d@x.db", "d_40x---.db"} {
		touch(t, at(file))
	}
	cfg := config.Config{DataDir: t.TempDir(), DBDir: dir, Databases: []config.Database{{Name: "a", Path: at("a@x.db")}}}
	r := registryAt(t, cfg)
	testenv.Must(t, errors.Join(r.Register("b", at("b@x.db")), r.Register("c", at("c@x.db")), r.Forget("c")))
	r = registryAt(t, cfg)
	mustScan(t, r)
	if want := map[string]string{"a": at("a@x.db"), "b": at("b@x.db"), "d_40x---": at("d_40x---.db")}; !maps.Equal(r.Local(), want) {
		t.Errorf("found %v, want %v", r.Local(), want)
	}
	if refused := r.Refusals(); len(refused) != 1 || !strings.Contains(refused["d_40x---"], "d@x.db") {
		t.Errorf("rejected %v, want only d@x.db", refused)
	}
}

// A version without escaped names puts the replica at the top level, where the application does not find it.
func TestUndecodedReplicaIsMisnamed(t *testing.T) {
	dir, name := t.TempDir(), "kim_40x.org---app"
	touch(t, filepath.Join(dir, name+".db"))
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
	r.File = func(name string) string { return name + ".db" }
	mustScan(t, r)
	if at, want, ok := r.Misnamed(name); !ok || want != filepath.Join(dir, "kim@x.org", "app.db") {
		t.Errorf("the replica is at %s and belongs at %s; misnamed: %v", at, want, ok)
	}
}

// Databases in new subdirectories are found, even if they are created before the subdirectory is watched.
func TestWatchedFolders(t *testing.T) {
	dir := t.TempDir()
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Watch(ctx, slog.Default()) }()
	for _, name := range []string{"t1/app.db", "t2/sub/app.db", "t1/later.db"} {
		changed := r.Changed()
		testenv.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		touch(t, filepath.Join(dir, name))
		dbtest.Within(t, changed, name)
	}
	cancel()
	testenv.Must(t, <-done)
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
			testenv.Must(t, os.Mkdir(sub, 0o700))
			r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
			watch(t, r)
			testenv.Must(t, remove(sub))
			testenv.Must(t, os.Mkdir(sub, 0o700))
			for _, name := range []string{"a.db", "b.db", "c.db"} {
				changed := r.Changed()
				touch(t, filepath.Join(sub, name))
				dbtest.Within(t, changed, name)
			}
		})
	}
}

func TestUnreadableLostAndFoundIsIgnored(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, errors.Join(os.Mkdir(dir+"/lost+found", 0), os.Mkdir(dir+"/private", 0)))
	// Root reads everything, unless this thread gives up its capabilities. The thread exits with the test.
	runtime.LockOSThread()
	testenv.Must(t, unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &new([2]unix.CapUserData)[0]))
	_, refused, err := findDatabases(dir, true, scanScope{visit: func([]string, string) {}})
	if err != nil || len(refused) != 1 || refused["private"] == "" {
		t.Errorf("rejected %q: %v", refused, err)
	}
}

func TestDirectoryThatIsRemovedDuringAScanIsNotRejected(t *testing.T) {
	dir := t.TempDir()
	temporary := filepath.Join(dir, "export")
	if err := os.Mkdir(temporary, 0o755); err != nil {
		t.Fatal(err)
	}
	_, refused, err := findDatabases(dir, true, scanScope{visit: func(_ []string, path string) {
		if path == temporary && os.Remove(path) != nil {
			t.Error("cannot remove the directory")
		}
	}})
	if err != nil || len(refused) > 0 {
		t.Errorf("the scan rejects %v: %v", refused, err)
	}
}
