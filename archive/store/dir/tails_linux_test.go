package dir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Once a large directory is cached, a poll for new files sees files being added, removed and renamed without
// reading the directory again.
func TestTails(t *testing.T) {
	dir, empty := filepath.Join(t.TempDir(), "d"), filepath.Join(t.TempDir(), "empty")
	add := func(name string) { testenv.Must(t, os.Link(empty, filepath.Join(dir, name))) }
	testenv.Must(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(empty, nil, 0o600)))
	for i := range filelayout.LargeDir {
		add(fmt.Sprintf("a%04d", i))
	}
	var cache tails
	poll := func(from string, wantRead bool, want ...string) {
		t.Helper()
		f, err := os.Open(dir)
		testenv.Must(t, err)
		defer f.Close()
		if !reportsAllChanges(f) {
			t.Skip("inotify is not used on this file system")
		}
		got, err := cache.names(f, "d", from)
		testenv.Must(t, err)
		slices.Sort(got)
		_, err = f.Readdirnames(1)
		if read := errors.Is(err, io.EOF); read != wantRead || !slices.Equal(got, want) {
			t.Fatalf("from %s: got %v, read the directory: %v; want %v, %v", from, got, read, want, wantRead)
		}
	}
	poll("b", true)
	poll("b", true)
	poll("b", false)
	add("b1")
	add("b1~meta")
	add("b2")
	poll("b", false, "b1", "b2")
	testenv.Must(t, errors.Join(os.Remove(filepath.Join(dir, "b1")), os.Rename(filepath.Join(dir, "b2"), filepath.Join(dir, "b3"))))
	poll("b", false, "b3")
	poll("c", false)
	poll("a0999", true, "a0999", "b3")

	// Overflow the kernel's inotify queue, which holds 16,384 events by default. Each iteration causes two
	// events.
	for range 8200 {
		add("a")
		testenv.Must(t, os.Remove(filepath.Join(dir, "a")))
	}
	add("b4")
	f, err := os.Open(dir)
	testenv.Must(t, err)
	defer f.Close()
	if got, err := cache.names(f, "d", "b4"); err != nil || !slices.Equal(got, []string{"b4"}) {
		t.Errorf("after many events: %v, %v", got, err)
	}

	// Replace the directory with another one at the same path, as a mount would. The names cached for the old
	// directory must not be used for the new one.
	testenv.Must(t, errors.Join(os.Rename(dir, dir+"-old"), os.Mkdir(dir, 0o700)))
	add("b5")
	poll("b4", true, "b5")
}
