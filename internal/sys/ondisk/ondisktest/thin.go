//go:build linux

// Package ondisktest provides a real file system whose writes can fail after the page cache has accepted them.
package ondisktest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// ThinDisk is a thinly provisioned disk: a loop device whose image is in a tmpfs, the pool.
type ThinDisk struct {
	Dir string // the mount point

	t            *testing.T
	base, device string
}

// Each runs a subtest with a new disk for ext4, and in the extended tiers also for XFS.
func Each(t *testing.T, test func(*testing.T, *ThinDisk)) {
	t.Run("ext4", func(t *testing.T) { test(t, newThinDisk(t, "mkfs.ext4", "-qF -b 4096")) })
	t.Run("xfs", func(t *testing.T) {
		testenv.Extended(t, "repeats a test on another file system")
		test(t, newThinDisk(t, "mkfs.xfs", "-qf"))
	})
}

func newThinDisk(t *testing.T, mkfs, options string) *ThinDisk {
	base := t.TempDir()
	testenv.Tmpfs(t, filepath.Join(base, "pool"), 400<<20)
	testenv.Tool(t, mkfs, "losetup", "fstrim")
	d := &ThinDisk{Dir: filepath.Join(base, "disk"), t: t, base: base, device: addLoopDevice(t)}
	t.Cleanup(func() { _ = d.run("umount -l disk && rmdir disk || true; losetup -d /dev/$0") })
	// A loop device can report a partial write as a success, so this one gets a single block at a time.
	if err := d.run("mkdir disk; truncate -s 320m pool/image; " + mkfs + " " + options + " pool/image; fallocate -l 320m pool/image; " +
		"losetup /dev/$0 pool/image; echo 4 >/sys/block/$0/queue/max_sectors_kb; mount /dev/$0 disk"); err != nil {
		testenv.Missing(t, testenv.Loop, "%v", err)
	}
	return d
}

// addLoopDevice creates a device for one test, because a device keeps its settings.
func addLoopDevice(t *testing.T) string {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		testenv.Missing(t, testenv.Loop, "%v", err)
	}
	t.Cleanup(func() { _ = control.Close() })
	no := 10_000 + rand.IntN(20_000)
	if err := unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_ADD, no); err != nil {
		testenv.Missing(t, testenv.Loop, "add a loop device: %v", err)
	}
	t.Cleanup(func() { // The kernel can release the device a moment after it is detached.
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = testenv.Retry(ctx, func() error { return unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_REMOVE, no) })
	})
	return fmt.Sprint("loop", no)
}

func (d *ThinDisk) run(script string) error {
	cmd := exec.Command("sh", "-ec", script, d.device)
	cmd.Dir = d.base
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// WhileFull calls do while the pool is full, so that the disk fails every write to a new block.
func (d *ThinDisk) WhileFull(do func()) {
	d.t.Helper()
	testenv.Must(d.t, d.run("sync -f disk; fstrim disk"))
	// XFS completes its discards in the background. A late discard would make room in the pool again.
	testenv.Succeeds(d.t, "shrinking the pool after the last discard", func() error {
		return d.run("grep -x ' *0  *0' /sys/block/$0/inflight; mount -o remount,size=$(du -sk pool | cut -f1)k pool")
	})
	do()
	testenv.Must(d.t, d.run("mount -o remount,size=400m pool"))
}

// Remount discards the page cache after writing its dirty pages. All files must be closed.
func (d *ThinDisk) Remount() {
	d.t.Helper()
	testenv.Succeeds(d.t, "unmounting", func() error { return d.run("umount disk") })
	// Removing the mount point also ends the copies of the mount in namespaces that other tests have created meanwhile.
	testenv.Must(d.t, d.run("rmdir disk; mkdir disk; mount /dev/$0 disk"))
}
