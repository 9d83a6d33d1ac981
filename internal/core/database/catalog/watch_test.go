package catalog

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// watch runs r.Watch until the test ends, and returns once the watches exist.
func watch(t *testing.T, r *Registry) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Watch(ctx, slog.Default()) }()
	t.Cleanup(func() { cancel(); testenv.Must(t, <-done) })
	testenv.Eventually(t, "the directory is watched", r.watch.complete)
}

func write(t *testing.T, path string) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	testenv.Must(t, os.WriteFile(path, []byte("content"), 0o600))
}

func TestDiscoverNominatesNewFiles(t *testing.T) {
	for _, watched := range []bool{true, false} {
		dir, outside, nominees := t.TempDir(), t.TempDir(), &dbfile.Nominees{}
		r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
		if r.nominate(nominees.Add); watched {
			watch(t, r)
		}
		scans := r.watch.scans.Load()
		for i := range 20 {
			tenant := fmt.Sprint("t", i)
			if i%2 == 0 {
				write(t, filepath.Join(dir, tenant, "sub", "app.db"))
			} else {
				write(t, filepath.Join(outside, tenant, "sub", "app.db"))
				testenv.Must(t, os.Rename(filepath.Join(outside, tenant), filepath.Join(dir, tenant)))
			}
			testenv.Must(t, r.Discover())
			if name := tenant + "--sub--app"; !r.Found(name) || nominees.Ticket(name) == 0 {
				t.Fatalf("watched=%v: %s is not found and nominated", watched, name)
			}
			// What an application does for each request.
			path := filepath.Join(dir, tenant, "sub", "app.db")
			write(t, path)
			write(t, path+"-wal")
			testenv.Must(t, os.Remove(path+"-wal"))
		}
		testenv.Must(t, r.Discover())
		if n := r.watch.scans.Load() - scans; watched && (n > 0 || len(r.watch.due) > 0) {
			t.Errorf("new and closed files caused %d scans of the whole directory, or made one due", n)
		}
	}
}

func TestOverflowNominatesEveryDatabase(t *testing.T) {
	dir, nominees := t.TempDir(), &dbfile.Nominees{}
	write(t, filepath.Join(dir, "old.db"))
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir})
	mustScan(t, r)
	r.onFile = nominees.Add
	write(t, filepath.Join(dir, "new.db"))
	testenv.Must(t, r.handleEventLocked(-1, unix.IN_Q_OVERFLOW, ""))
	if got := nominees.Names(); len(got) != 2 {
		t.Errorf("the nominees are %v", got)
	}
}

func TestMovedDirectoryCountsAsModified(t *testing.T) {
	for _, watched := range []bool{true, false} {
		dir, outside := t.TempDir(), t.TempDir()
		r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true})
		if mustScan(t, r); watched {
			watch(t, r)
		}
		long := strings.Repeat("x", 70)
		for _, tenant := range []string{"acme", long} {
			write(t, filepath.Join(outside, tenant, "app.db"))
		}
		want := func(modified bool, since time.Time) {
			t.Helper()
			testenv.Must(t, r.Discover())
			path := filepath.Join(dir, "acme", "app.db")
			if got, rejected := modifiedSince(path, r.AppearedAt(path), since), r.ModifiedRejected(since); got != modified || (rejected != "") != modified {
				t.Errorf("watched=%v: modified is %v, and the modified rejected file is %q; want %v", watched, got, rejected, modified)
			}
		}
		since := NextFileTick()
		for _, tenant := range []string{"acme", long} {
			testenv.Must(t, os.Rename(filepath.Join(outside, tenant), filepath.Join(dir, tenant)))
		}
		want(true, since)
		since = NextFileTick()
		mustScan(t, r)
		want(false, since)
	}
}

func TestModifiedRejected(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	long := filepath.Join(dir, strings.Repeat("x", 70), "app.db")
	write(t, long)
	write(t, filepath.Join(dir, "acme", "app.db"))
	write(t, filepath.Join(outside, "named.db"))
	for i := range maxPlainFiles + 1 {
		write(t, filepath.Join(outside, "attachments", fmt.Sprint(i)))
	}
	testenv.Must(t, os.Symlink(outside, filepath.Join(dir, "linked")))
	testenv.Must(t, os.Symlink(t.TempDir(), filepath.Join(dir, "directory.db")))
	testenv.Must(t, os.Symlink(t.TempDir(), filepath.Join(outside, "current")))
	testenv.Must(t, os.Symlink(outside, filepath.Join(outside, "cycle")))
	testenv.Must(t, os.Symlink("acme", filepath.Join(dir, "alias")))
	r := registryAt(t, config.Config{DataDir: t.TempDir(), DBDir: dir, DBDirNested: true,
		Databases: []config.Database{{Name: "named", Path: filepath.Join(outside, "named.db")}}})
	for path, want := range map[string]bool{
		long: true, long + "-wal": true, long + "-shm": false,
		filepath.Join(dir, "acme", "app.sqlite"):          true, // the name is taken
		filepath.Join(dir, "linked", "app.db"):            true,
		filepath.Join(dir, "linked", "named.db"):          false,
		filepath.Join(dir, "linked", "tenant", "app.db"):  true, // behind many other files
		filepath.Join(dir, "linked", "current", "app.db"): true,
		filepath.Join(dir, "linked", ".cache", "app.db"):  false,
		filepath.Join(dir, "directory.db", "app.db"):      true,
		filepath.Join(dir, "alias", "app.db"):             false,
		filepath.Join(dir, ".local", "app.db"):            false,
	} {
		mustScan(t, r)
		since := NextFileTick()
		write(t, path)
		testenv.Must(t, r.Discover())
		if got := r.ModifiedRejected(since); (got != "") != want {
			t.Errorf("after a write to %s, the modified file is %q", path, got)
		}
	}
}
