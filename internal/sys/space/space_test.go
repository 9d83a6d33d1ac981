//go:build linux

package space_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestQuotaCountsAsFull(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{syscall.ENOSPC: true, syscall.EDQUOT: true, syscall.EIO: false} {
		if got := space.Full(fmt.Errorf("write: %w", errno)); got != want {
			t.Errorf("%v: full is %v", errno, got)
		}
	}
}

// Logs stay within a Btrfs quota, and compression is recognized by mount option and by attribute.
func TestBtrfs(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	testenv.Tool(t, "mkfs.btrfs")
	dir := t.TempDir()
	run := func(script string) error {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		return cmd.Run()
	}
	if err := run("mkdir disk; truncate -s 256M image; mkfs.btrfs -q image; mount -o loop image disk"); err != nil {
		testenv.Missing(t, testenv.Btrfs, "needs root, loop devices and a kernel with Btrfs: %v", err)
	}
	t.Cleanup(func() { _ = run("umount --lazy disk") })
	disk, limited := filepath.Join(dir, "disk"), filepath.Join(dir, "disk", "limited")
	if err := run("btrfs quota enable disk; btrfs subvolume create disk/limited; btrfs qgroup limit 40M disk/limited; " +
		"head -c 8M /dev/urandom >disk/limited/file; btrfs property set disk/limited compression zstd"); err != nil {
		t.Fatal(err)
	}
	if in, out := space.Limit(limited, 0, 1<<30)>>20, space.Limit(disk, 0, 1<<30)>>20; in < 15 || in > 16 || out < 40 {
		t.Errorf("a log may use %d MB with 32 MB left of the quota, and %d MB outside", in, out)
	}
	if got := space.Segment(limited, 1<<30); got > 4<<20 {
		t.Errorf("a segment may have %d bytes", got)
	}
	if !space.Compresses(limited) || space.Compresses(disk) {
		t.Error("the compression attribute is not recognized")
	}
	if err := run("mount -o remount,compress=zstd disk"); err != nil || !space.Compresses(disk) {
		t.Errorf("the mount option is not recognized (error: %v)", err)
	}
}
