package volume

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

func open(t *testing.T, dir string) *Set {
	t.Helper()
	s, err := Open(dir, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	return s
}

func TestRecordedVolumeIsRequiredUntilItsRecordIsRemoved(t *testing.T) {
	for name, c := range map[string]struct{ file, link string }{
		"a file on it":   {file: "volume/app.db"},
		"a link to it":   {file: "volume/app.db", link: "app.db"},
		"a link from it": {file: "app.db", link: "volume/app.db"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, records := t.TempDir(), filepath.Join(t.TempDir(), "volumes")
			point := testenv.Tmpfs(t, filepath.Join(dir, "volume"), 1<<20)
			path := filepath.Join(dir, cmp.Or(c.link, c.file))
			testenv.Must(t, os.WriteFile(filepath.Join(dir, c.file), nil, 0o600))
			if c.link != "" {
				testenv.Must(t, os.Symlink(filepath.Join(dir, c.file), path))
			}
			s := open(t, records)
			want := func(when string, usable bool) {
				t.Helper()
				for _, s := range []*Set{s, open(t, records)} {
					if err := s.Check(path); (err == nil) != usable || s.AllMounted() != usable {
						t.Errorf("%s: error %v, all mounted: %t", when, err, s.AllMounted())
					}
					testenv.Must(t, s.Check(filepath.Join(dir, "other.db")))
				}
			}
			s.Record(path)
			want("mounted", true)
			testenv.Must(t, unix.Unmount(point, unix.MNT_DETACH))
			want("unmounted", false)
			testenv.Must(t, unix.Mount(t.TempDir(), point, "", unix.MS_BIND, ""))
			s.Record(path)
			want("with a container's bind mount in its place", false)
			testenv.Must(t, unix.Unmount(point, unix.MNT_DETACH))
			testenv.Must(t, os.RemoveAll(records))
			want("without the record", true)
		})
	}
}

// The data directory can move to another volume together with the databases.
func TestVolumeOfTheRecordsIsNotRecorded(t *testing.T) {
	point := testenv.Tmpfs(t, t.TempDir(), 1<<20)
	s := open(t, filepath.Join(point, "volumes"))
	s.Record(point)
	s.Record("/")
	if entries, _ := os.ReadDir(s.dir); len(entries) > 0 {
		t.Errorf("recorded %v", entries)
	}
}

func TestFailedRecordIsRepeated(t *testing.T) {
	point := testenv.Tmpfs(t, t.TempDir(), 1<<20)
	s := open(t, filepath.Join(t.TempDir(), "volumes"))
	testenv.Must(t, os.WriteFile(s.dir, nil, 0o600))
	s.Record(point)
	testenv.Must(t, os.Remove(s.dir))
	s.Record(point)
	testenv.Must(t, unix.Unmount(point, unix.MNT_DETACH))
	if open(t, s.dir).AllMounted() {
		t.Error("the volume is not recorded")
	}
}

func TestUnreadableRecordsAreRefused(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "1.json")
	testenv.Must(t, os.WriteFile(file+".tmp", []byte("{"), 0o600))
	open(t, dir)
	testenv.Must(t, os.Rename(file+".tmp", file))
	for _, path := range []string{dir, file} {
		if _, err := Open(path, nil); err == nil {
			t.Errorf("%s was opened", path)
		}
	}
}
