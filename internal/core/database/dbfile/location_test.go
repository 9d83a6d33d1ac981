package dbfile

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

func newLocation(t *testing.T) *Location {
	return &Location{Path: filepath.Join(t.TempDir(), "app.db"), Dir: t.TempDir()}
}

// writeFiles creates path with each of the suffixes.
func writeFiles(t *testing.T, path string, suffixes ...string) {
	t.Helper()
	for _, suffix := range suffixes {
		testenv.Must(t, os.WriteFile(path+suffix, make([]byte, 4096), 0o640))
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func TestLocationFollowsOnlyALinkThatTheOperatorNamed(t *testing.T) {
	l, target := newLocation(t), filepath.Join(t.TempDir(), "real.db")
	testenv.Must(t, os.Symlink(target, l.Path))
	if got := l.Target(); got != l.Path {
		t.Errorf("a link that the operator did not name leads to %s", got)
	}
	l.MayBeLink = true
	for _, got := range []string{l.Target(), l.AsidePath(), l.DownloadDir()} {
		if filepath.Dir(got) != filepath.Dir(target) {
			t.Errorf("%s is not beside %s", got, target)
		}
	}
}

func TestLocationTellsADatabaseFromAReservedPath(t *testing.T) {
	for _, tt := range []struct {
		name                      string
		create                    func(path string) error
		missing, emptied, remains bool
	}{
		{"no file", func(string) error { return nil }, true, false, false},
		{"empty file", func(path string) error { return os.WriteFile(path, nil, 0o600) }, true, true, true},
		{"placeholder", func(path string) error { return apply.CreatePlaceholder(path, 0o600) }, true, false, false},
		{"data", func(path string) error { return os.WriteFile(path, make([]byte, 512), 0o600) }, false, false, true},
	} {
		l := newLocation(t)
		testenv.Must(t, tt.create(l.Path))
		if l.Missing() != tt.missing || l.emptied() != tt.emptied {
			t.Errorf("%s: missing is %v, and emptied is %v", tt.name, l.Missing(), l.emptied())
		}
		testenv.Must(t, l.RemovePlaceholder())
		if exists(l.Path) != tt.remains {
			t.Errorf("%s: after RemovePlaceholder, the file exists: %v", tt.name, exists(l.Path))
		}
	}
}

func TestRenameAsideTakesTheWALAndReservesThePath(t *testing.T) {
	l := newLocation(t)
	writeFiles(t, l.Path, "", "-wal", "-shm")
	old, err := os.Stat(l.Path)
	testenv.Must(t, err)
	var aside string
	testenv.Must(t, l.renameAside(l.newAsidePath(), func(path string) { aside = path }))
	if !exists(aside) || !exists(aside+"-wal") || exists(l.Path+"-wal") || exists(l.Path+"-shm") {
		t.Errorf("the files have not moved to %q", aside)
	}
	if st, err := os.Stat(l.Path); err != nil || !apply.IsPlaceholder(l.Path) || st.Mode() != old.Mode() {
		t.Errorf("the path has no placeholder with mode %v (error: %v)", old.Mode(), err)
	}
}

func TestAsidePathReunitesAWALButOverwritesNone(t *testing.T) {
	l := newLocation(t)
	earlier, last := l.Path+".replaced-1", l.Path+".replaced-2"
	writeFiles(t, earlier, "")
	writeFiles(t, last, "")
	if got := l.AsidePath(); got != last {
		t.Errorf("got %s, want %s", got, last)
	}
	writeFiles(t, last, "-wal")
	if got := l.AsidePath(); exists(got) || exists(got+"-wal") {
		t.Errorf("%s is in use", got)
	}
}

func TestLocationKeepsTheLocksOfThisProcess(t *testing.T) {
	l := newLocation(t)
	writeFiles(t, l.Path, "")
	f, err := os.OpenFile(l.Path, os.O_RDWR, 0)
	testenv.Must(t, err)
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	testenv.Must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock))

	l.Missing()
	l.emptied()
	l.createdAfterRecord()
	l.DownloadsBeside(true)
	testenv.Must(t, l.RemovePlaceholder())
	testenv.Must(t, l.renameAside(l.AsidePath(), func(string) {}))

	// Unlike F_GETLK, this query also reports the POSIX locks of the calling process.
	testenv.Must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock))
	if lock.Type == unix.F_UNLCK {
		t.Error("the lock was dropped")
	}
}
