package testcluster

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is an ext4 file system in an image file that can simulate a power failure. After a failure it holds
// all data that was made durable and an arbitrary part of the rest. It requires root and is not safe for
// concurrent use.
type Disk struct {
	image, dir string
	device     string // the most recently attached loop device
	mounted    bool
}

// DiskMissing returns the reason why a Disk cannot be created on this machine, or "" if it can.
func DiskMissing() string {
	if os.Geteuid() != 0 {
		return "file systems of their own need root"
	}
	for _, tool := range []string{"mkfs.ext4", "losetup", "mount", "umount", "unshare"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "file systems of their own need " + tool + " (packages e2fsprogs, mount and util-linux)"
		}
	}
	if err := probeDisk(); err != nil {
		return "file systems of their own need loop devices and the right to mount: " + err.Error()
	}
	return ""
}

// probeDisk mounts a small disk, because root in a container may see loop devices that it cannot use.
var probeDisk = sync.OnceValue(func() error {
	dir, err := os.MkdirTemp("", "lsnode-probe-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	d, err := NewDisk(filepath.Join(dir, "image"), filepath.Join(dir, "disk"), 4<<20)
	if err != nil {
		return err
	}
	return d.PowerOff()
})

// NewDisk creates an image file of the given size in bytes, formats it as an empty file system, and mounts it
// at dir. It creates dir if necessary.
func NewDisk(image, dir string, size int64) (*Disk, error) {
	d := &Disk{image: image, dir: dir}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make disk: %w", err)
	}
	f, err := os.Create(image)
	if err == nil {
		err = errors.Join(f.Truncate(size), f.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("make disk: %w", err)
	}
	if err := runTool("mkfs.ext4", "-q", "-F", image); err != nil {
		return nil, err
	}
	return d, d.PowerOn()
}

// PowerOn attaches and mounts the disk, which replays its journal. The disk gets a different device number
// than last time, as real disks may after a reboot.
func (d *Disk) PowerOn() error {
	last := d.device
	if err := d.attach(); err != nil {
		return err
	}
	if d.device == last {
		if err := errors.Join(d.attach(), runTool("losetup", "--detach", last)); err != nil {
			return err
		}
	}
	// commit=300 makes ext4 commit its journal only every 300 seconds, so that changes rarely become durable
	// without an fsync.
	if err := runTool("mount", "-t", "ext4", "-o", "commit=300", d.device, d.dir); err != nil {
		return errors.Join(err, runTool("losetup", "--detach", d.device))
	}
	d.mounted = true
	return nil
}

// attach attaches the image to a free loop device.
func (d *Disk) attach() error {
	out, err := exec.Command("losetup", "--find", "--show", d.image).CombinedOutput()
	if err != nil {
		return fmt.Errorf("attach disk %s: %w: %s", d.image, err, out)
	}
	d.device = strings.TrimSpace(string(out))
	return nil
}

// ext4Shutdown is EXT4_IOC_SHUTDOWN from the kernel's fs/ext4/ext4.h. shutdownNow is its flag for shutting
// down without flushing the journal.
const (
	ext4Shutdown = 0x8004587d
	shutdownNow  = 2
)

// Fail simulates a power failure: nothing more is written to the disk, and processes with open files on it
// get I/O errors. Just before that, Fail may flush random ranges of random files, as the kernel can at any
// time.
func (d *Disk) Fail(rng *rand.Rand) error {
	if err := d.writeSome(rng); err != nil {
		return fmt.Errorf("write a part of disk %s: %w", d.image, err)
	}
	dir, err := os.Open(d.dir)
	if err != nil {
		return fmt.Errorf("cut disk %s: %w", d.image, err)
	}
	defer dir.Close()
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, shutdownNow); err != nil {
		return fmt.Errorf("cut disk %s: %w", d.image, err)
	}
	return nil
}

// writeSome flushes random ranges of random files from the page cache to the disk. Half of the time it then
// commits the file system's journal, so that the metadata for those ranges is durable too. One call in four
// does nothing at all.
func (d *Disk) writeSome(rng *rand.Rand) error {
	if rng.IntN(4) == 0 {
		return nil // Flush nothing, so that the power failure can lose all unsynced data.
	}
	var files []string
	err := filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && rng.IntN(2) == 0 {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, path := range files {
		if err := writeRange(path, rng); err != nil {
			return err
		}
	}
	if rng.IntN(2) == 0 {
		return nil
	}
	// An fsync of a new file makes ext4 commit its journal. That also makes the size changes of the other files
	// durable.
	f, err := os.CreateTemp(d.dir, "commit-")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func writeRange(path string, rng *rand.Rand) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	const flags = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	from := rng.Int64N(info.Size()) &^ 4095
	if rng.IntN(2) == 0 {
		from = 0
	}
	return unix.SyncFileRange(int(f.Fd()), from, 1+rng.Int64N(info.Size()-from), flags)
}

// PowerOff unmounts the disk if it is mounted. No file on it may be open.
//
// The old file system can stay mounted in other mount namespaces and keep writing to the disk image. PowerOff
// therefore replaces the image with a copy.
func (d *Disk) PowerOff() error {
	if !d.mounted {
		return nil
	}
	// Retry while the mount is busy. A child that this process has just forked holds copies of our file
	// descriptors until it calls exec.
	err := runTool("umount", d.dir)
	for end := time.Now().Add(time.Minute); err != nil && strings.Contains(err.Error(), "busy") && time.Now().Before(end); err = runTool("umount",
		d.dir) {
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		return err
	}
	d.mounted = false
	next := d.image + ".next"
	err = runTool("cp", "--sparse=always", d.image, next)
	return errors.Join(err, runTool("losetup", "--detach", d.device), os.Rename(next, d.image))
}
