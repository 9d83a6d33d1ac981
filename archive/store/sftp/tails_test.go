package sftp

import (
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// fakeFile is a file or directory with a name and a modification time.
type fakeFile struct {
	fs.FileInfo
	name     string
	modified time.Time
}

func (f fakeFile) Name() string       { return f.name }
func (f fakeFile) ModTime() time.Time { return f.modified }

// fakeDir is a remote directory whose times have a resolution of one second.
type fakeDir struct {
	fakeFile
	// frozen simulates a server that does not update the directory's modification time when a file is added.
	frozen  bool
	entries []fs.FileInfo
	reads   int
}

func (d *fakeDir) Stat(string) (fs.FileInfo, error) { return d.fakeFile, nil }

func (d *fakeDir) list(string) ([]fs.FileInfo, error) {
	d.reads++
	return d.entries, nil
}

func (d *fakeDir) add(name string) {
	now := time.Now().Truncate(time.Second)
	if d.entries = append(d.entries, fakeFile{name: name, modified: now}); !d.frozen {
		d.modified = now
	}
}

// TestTails checks that the cache of directory listings avoids rereading an unchanged directory, yet never
// hides a new file.
//
// The cache relies on the directory's modification time, which has a resolution of one second. The test
// therefore adds several files per second, and also simulates a server that never updates that time.
func TestTails(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := &fakeDir{frozen: frozen}
			for i := range filelayout.LargeDir {
				d.add(fmt.Sprint("a", i))
			}
			var cache tails
			poll := func(want int) {
				t.Helper()
				if got, err := cache.read(d, "d", "b"); err != nil || len(got) != want {
					t.Fatalf("frozen %v: %d entries, %v; want %d", frozen, len(got), err, want)
				}
				time.Sleep(100 * time.Millisecond)
			}
			for i := range 20 { // several changes per second
				d.add(fmt.Sprint("b", i))
				poll(i + 1)
				poll(i + 1)
			}
			time.Sleep(timeStep)
			poll(20)
			d.reads = 0
			for range 100 {
				poll(20)
			}
			if !frozen && d.reads > 0 {
				t.Errorf("an unchanged directory was read %d times", d.reads)
			}
			d.add("c")
			poll(21)
		})
	}
}
