package dbfile

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// watchedDisk is a [vdisk.Disk] that is called before each fsync.
type watchedDisk func(*os.File)

func (d watchedDisk) Syncing(f *os.File) { d(f) }
func (watchedDisk) BootID() string       { return strings.Repeat("0", 32) }

var watchedDisks sync.Map // from a database's path to its watchedDisk

func init() {
	vdisk.Of = func(path string) vdisk.Disk {
		found, _ := watchedDisks.Load(strings.TrimSuffix(path, "-wal"))
		disk, _ := found.(vdisk.Disk)
		return disk
	}
}

// onFsync calls do before each fsync of a database or its WAL. A database that is opened afterward sees another boot ID.
func onFsync(t *testing.T, path string, do watchedDisk) {
	watchedDisks.Store(path, do)
	t.Cleanup(func() { watchedDisks.Delete(path) })
}

// fileImage is the content of a main file and of the WAL at its path.
type fileImage struct{ main, wal string }

func (w *loggedWAL) image() fileImage {
	main, err := io.ReadAll(io.NewSectionReader(w.File.Main(), 0, 1<<30))
	testenv.Must(w.t, err)
	wal, _ := os.ReadFile(w.Path + "-wal") // a missing WAL is like an empty one
	return fileImage{string(main), string(wal)}
}

// survivors returns contents that a crash can leave of a file: its unsynced writes are lost, complete, or half done.
func survivors(synced, written string) []string {
	half := len(written) / 2
	return []string{synced, written, written[:half] + synced[min(half, len(synced)):]}
}

// checkCrashes checks that a kill or a power failure during an operation leaves an intact database with one of the
// given sets of rows. It returns the content that is durable after the operation.
func (w *loggedWAL) checkCrashes(operation func(), allowed ...string) fileImage {
	synced, images := w.image(), map[fileImage]bool{}
	crash := func() fileImage {
		now := w.image()
		for _, main := range survivors(synced.main, now.main) {
			for _, wal := range survivors(synced.wal, now.wal) {
				images[fileImage{main, wal}] = true
			}
		}
		return now
	}
	onFsync(w.t, w.Path, func(f *os.File) {
		if now := crash(); f == w.File.Main() {
			synced.main = now.main
		} else {
			synced.wal = now.wal
		}
	})
	operation()
	crash()
	for image := range images {
		if got := image.rows(w.t); !slices.Contains(allowed, got) {
			w.t.Errorf("a crash can leave the rows %q, want one of %q", got, allowed)
		}
	}
	return synced
}

func (i fileImage) rows(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "image.db")
	testenv.Must(t, os.WriteFile(path, []byte(i.main), 0o600))
	testenv.Must(t, os.WriteFile(path+"-wal", []byte(i.wal), 0o600))
	return dbtest.Rows(t, path)
}
