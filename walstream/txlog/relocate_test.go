package txlog

import (
	"testing"

	"github.com/lsnode/lsnode/internal/sys/ondisk/ondisktest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCommitsAfterAFailedFsyncAndARestartReachTheDisk(t *testing.T) {
	ondisktest.Each(t, func(t *testing.T, disk *ondisktest.ThinDisk) {
		l, rnd := openLog(t, disk.Dir, Options{}), newRand(t, 1)
		all := fill(t, l, rnd, "a", 3)
		testenv.Must(t, l.Sync(t.Context()))
		disk.WhileFull(func() {
			all = append(all, fill(t, l, rnd, "a", 1000)...)
			if l.Close() == nil {
				t.Fatal("the fsync has succeeded")
			}
		})
		l = openLog(t, disk.Dir, Options{})
		all = append(all, fill(t, l, rnd, "a", 3)...)
		testenv.Must(t, l.Close())
		disk.Remount()
		expect(t, openLog(t, disk.Dir, Options{}), "a", all[0].Pre, all)
	})
}

func TestCrashWhileCopyingASegmentLosesNothing(t *testing.T) {
	for step := 1; ; step++ {
		m := newMemLog(t, nil)
		all := m.fillSynced(6)
		disk := m.syncedImage()
		testenv.Must(t, disk.SyncDir())
		old := disk.files[segmentName(2)]
		old.unwritable, disk.countdown = true, step
		expect(t, openLog(t, t.TempDir(), Options{fs: disk}), "a", all[0].Pre, all)
		if disk.durable[segmentName(2)] == old {
			t.Fatal("the segment is still in its old file")
		}
		if disk.crashed == nil {
			return
		}
		expect(t, openLog(t, t.TempDir(), Options{fs: disk.crashed}), "a", all[0].Pre, all)
		if disk.crashed.files[copyName] != nil {
			t.Errorf("step %d: an unfinished copy remains", step)
		}
	}
}
