//go:build linux && cgo

package sqlitefile

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// mappedIndex returns a wal-index with one frame.
func mappedIndex(t *testing.T, dir string) *Index {
	shm, err := os.Create(filepath.Join(dir, "db-shm"))
	if err != nil {
		t.Fatal(err)
	}
	x, err := MapIndex(shm)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(x.Close(), shm.Close()) })
	if err := errors.Join(x.grow(1), x.add(1, 7), x.publish(IndexHeader{MaxFrame: 1})); err != nil {
		t.Fatal(err)
	}
	if _, ok := x.Header(); !ok {
		t.Fatal("the header is invalid")
	}
	return x
}

// An access from Go code would crash this test, so it also shows that all accesses are made from C.
func TestTruncatedIndexReturnsErrors(t *testing.T) {
	x := mappedIndex(t, t.TempDir())
	if err := x.shm.Truncate(0); err != nil {
		t.Fatal(err)
	}
	x.setReadMark(1, 1)
	if _, ok := x.Header(); ok || x.Backfill() != 0 || x.PageNo(1) != 0 {
		t.Error("a read returned data")
	}
	_, err := x.Lookup(7, 1)
	for i, err := range []error{err, x.add(1, 7), x.add(2, 7), x.cleanup(1), x.publish(IndexHeader{}), x.restart(IndexHeader{})} {
		if !errors.Is(err, ErrTornIndex) {
			t.Errorf("operation %d: %v", i, err)
		}
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() == nil {
			t.Error("a fault in Go code did not reach the runtime")
		}
	}()
	atomic.StoreUint32(&(*x.head.Load())[0], 1)
}

func TestFrozenIndexDoesNotBlockGarbageCollection(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	const script = `command -v fsfreeze && truncate -s 16M "$1" && mkfs.ext4 -q "$1" && mount -o loop "$1" "$2"`
	if out, err := exec.Command("sh", "-c", script, "sh", image, dir).CombinedOutput(); err != nil {
		t.Skipf("mount an ext4 image: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	x := mappedIndex(t, dir)
	// Another process thaws the file system, when its input ends or after a timeout, because this one may hang.
	thaw := exec.Command("sh", "-c", `timeout 30 cat; fsfreeze --unfreeze "$1"`, "sh", dir)
	input, err := thaw.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(thaw.Start(), exec.Command("fsfreeze", "--freeze", dir).Run()); err != nil {
		t.Fatal(err)
	}
	published := make(chan error, 1)
	go func() { published <- x.publish(IndexHeader{MaxFrame: 2}) }()
	for range 5 {
		time.Sleep(20 * time.Millisecond)
		runtime.GC()
	}
	if h, ok := x.Header(); !ok || h.MaxFrame != 1 {
		t.Error("the garbage collector waited for the thaw")
	}
	if err := errors.Join(input.Close(), thaw.Wait(), <-published); err != nil {
		t.Error(err)
	}
}
