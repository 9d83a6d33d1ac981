package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// faultCounter counts the page faults in GetLog that wait for the disk.
type faultCounter struct {
	raft.LogStore
	faults int64
}

func (c *faultCounter) GetLog(index uint64, to *raft.Log) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Rusage
	err := errors.Join(unix.Getrusage(unix.RUSAGE_THREAD, &before), c.LogStore.GetLog(index, to),
		unix.Getrusage(unix.RUSAGE_THREAD, &after))
	c.faults += after.Majflt - before.Majflt
	return err
}

func TestEvictedLogIsReadWithoutPageFaults(t *testing.T) {
	dir := t.TempDir()
	store, err := openStore(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	counter := &faultCounter{LogStore: store}
	log := &residentLog{LogStore: counter, path: filepath.Join(dir, logFile)}
	defer log.close()
	f, err := os.Open(log.path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for i, size := range []int{1 << 20, 9 << 20} { // the second exceeds an ordinary user's RLIMIT_MEMLOCK
		entry := raft.Log{Index: uint64(i + 1), Data: make([]byte, size)}
		err := errors.Join(log.StoreLog(&entry), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		log.loaded = time.Time{}
		// A few faults may load this test's own code.
		if err = errors.Join(err, log.GetLog(entry.Index, &entry)); err != nil || counter.faults > 20 {
			t.Fatalf("%d bytes: %d faults, %v", size, counter.faults, err)
		}
	}
}
