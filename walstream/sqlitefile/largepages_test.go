package sqlitefile

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// If an OS memory page holds two wal-index blocks, the -shm file grows by two blocks at a time. Lookups in that
// file must give the same results whether it is mapped with large or small OS pages.
func TestIndexWithLargePages(t *testing.T) {
	shm, err := os.Create(filepath.Join(t.TempDir(), "app.db-shm"))
	if err != nil {
		t.Fatal(err)
	}
	defer shm.Close()
	large, err := mapIndex(shm, 2*blockSize)
	if err != nil {
		t.Fatal(err)
	}
	const frames = firstFrames + blockFrames + 10 // the last ten frames fall in the third block of the wal-index
	for frame := uint32(1); frame <= frames; frame++ {
		if err := large.grow(frame); err != nil {
			t.Fatal(err)
		}
		if err := large.add(frame, 2*frame); err != nil {
			t.Fatal(err)
		}
	}
	if st, err := shm.Stat(); err != nil || st.Size() != 4*blockSize {
		t.Fatalf("the file has %d bytes, %v: want four blocks", st.Size(), err)
	}
	if err := large.publish(IndexHeader{Version: indexVersion, Init: true, PageSize: 4096, MaxFrame: frames, PageCount: 2 * frames}); err != nil {
		t.Fatal(err)
	}
	if err := large.Rest(); err != nil {
		t.Fatal(err)
	}
	small, err := mapIndex(shm, 4096)
	if err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]*Index{"large": large, "small": small} {
		if h, ok := x.Header(); !ok || h.MaxFrame != frames {
			t.Errorf("%s pages: header %+v, %v", name, h, ok)
		}
		for _, frame := range []uint32{1, firstFrames, firstFrames + 1, frames} {
			if got, err := x.Lookup(2*frame, frames); got != frame || err != nil {
				t.Errorf("%s pages: page %d is in frame %d, %v; want %d", name, 2*frame, got, err, frame)
			}
		}
		if err := x.Close(); err != nil {
			t.Errorf("%s pages: %v", name, err)
		}
	}
}

// A wal-index header that claims frames that do not exist does not make a checkpoint allocate memory for them.
func TestCheckpointOfMissingFrames(t *testing.T) {
	shm, err := os.Create(filepath.Join(t.TempDir(), "app.db-shm"))
	if err != nil {
		t.Fatal(err)
	}
	defer shm.Close()
	index, err := MapIndex(shm)
	if err != nil {
		t.Fatal(err)
	}
	defer index.Close()
	c := checkpointer{Files: Files{Index: index}, header: IndexHeader{MaxFrame: 1 << 25}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err = c.pagesToCopy()
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, errIndexDamaged) || n > 64<<20 {
		t.Errorf("allocated %d bytes: %v", n, err)
	}
}
