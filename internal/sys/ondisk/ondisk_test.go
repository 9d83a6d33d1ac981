//go:build linux

package ondisk

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/ondisk/ondisktest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func create(t *testing.T, dir string) *os.File {
	f, err := os.Create(filepath.Join(dir, "file"))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func wantLoss(t *testing.T, f *os.File, want bool) {
	t.Helper()
	if got, err := Differs(f, 0); got != want || err != nil {
		t.Errorf("Differs() = %t, %v; want %t", got, err, want)
	}
	if got, err := Unwritten(f); got != want || err != nil {
		t.Errorf("Unwritten() = %t, %v; want %t", got, err, want)
	}
}

func TestFailedWriteIsFoundAfterASuccessfulFsync(t *testing.T) {
	ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
		f := create(t, disk.Dir)
		grow := func() error {
			_, err := f.Write(bytes.Repeat([]byte{1}, 1_500_000))
			testenv.Must(t, err)
			return f.Sync()
		}
		testenv.Must(t, grow())
		wantLoss(t, f, false)
		disk.WhileFull(func() {
			if grow() == nil {
				t.Fatal("the fsync has succeeded")
			}
		})
		testenv.Must(t, grow())
		wantLoss(t, f, true)
	})
}

func TestConcurrentWritesAndPreallocationAreNoLoss(t *testing.T) {
	ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
		f := create(t, disk.Dir)
		var writer sync.WaitGroup
		for round := range 20 {
			writer.Go(func() {
				_ = f.Truncate(0)
				_ = unix.Fallocate(int(f.Fd()), 0, 0, 100_000)
				for i := range int64(200) {
					_, _ = f.WriteAt(bytes.Repeat([]byte{byte(round) + byte(i)}, 4120), i%20*10_000)
				}
			})
			wantLoss(t, f, false)
			writer.Wait()
		}
	})
}
