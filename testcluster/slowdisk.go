package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/internal/slowfile"
)

// SlowDisk is an ext4 file system on a device that handles one request at a time, and that a test can slow down or
// stall. It starts without limits. It requires /dev/fuse and whatever a [Disk] requires, and is safe for concurrent use.
type SlowDisk struct {
	image, dir string
	server     *app.Child
	control    *slowfile.Control
}

// DiskLimits is the speed of a [SlowDisk]. A zero field sets no limit.
type DiskLimits struct {
	OpsPerSecond, BytesPerSecond int64         // of reads and writes together
	Flush                        time.Duration // of the device's cache; an fsync needs one or two
}

// DiskCounts holds the numbers of requests that a [SlowDisk] has completed.
type DiskCounts struct{ Reads, Writes, Flushes, ReadBytes int64 }

// SlowDiskMissing returns the reason why a SlowDisk cannot be created on this machine, or "" if it can.
func SlowDiskMissing() string {
	// A container's device rules apply only when the device is opened.
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return "slow disks need /dev/fuse: " + err.Error()
	}
	device.Close()
	return DiskMissing()
}

// NewSlowDisk creates a sparse image file of the given size in bytes, formats it, and mounts it at dir, which it
// creates if necessary. apps launches the process that acts as the device.
func NewSlowDisk(apps app.Launcher, image, dir string, size int64) (_ *SlowDisk, err error) {
	d := &SlowDisk{image: image, dir: dir}
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(image, nil, 0o600), os.Truncate(image, size)); err != nil {
		return nil, fmt.Errorf("create slow disk: %w", err)
	}
	// Lazy initialization would keep the device busy during the test.
	if err := runTool("mkfs.ext4", "-q", "-F", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image); err != nil {
		return nil, err
	}
	if d.control, err = slowfile.MapControl(image); err != nil {
		return nil, fmt.Errorf("create slow disk: %w", err)
	}
	if d.server, err = apps.Start("slow-disk", "--db", image); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err = d.server.WaitFor(ctx, "the slow disk", func(r app.Report) bool { return r.Count > 0 }); err == nil {
		err = runTool("mount", "-t", "ext4", "-o", "loop,noatime", slowfile.Served(image), dir)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Dir returns the mount point.
func (d *SlowDisk) Dir() string { return d.dir }

// Sync writes the file system's dirty data to the device. Call it before [SlowDisk.Limit] to start with an idle disk.
func (d *SlowDisk) Sync() error { return runTool("sync", "-f", d.dir) }

// Limit sets the speed for all later requests.
func (d *SlowDisk) Limit(l DiskLimits) {
	d.control.OpsPerSecond.Store(l.OpsPerSecond)
	d.control.BytesPerSecond.Store(l.BytesPerSecond)
	d.control.Flush.Store(int64(l.Flush))
}

// Stall makes the device complete no request until [SlowDisk.Resume]. A process that waits for it cannot be killed.
func (d *SlowDisk) Stall() { d.server.Pause() }

// Resume ends a stall.
func (d *SlowDisk) Resume() { d.server.Resume() }

// Counts returns the totals since the disk was created.
func (d *SlowDisk) Counts() DiskCounts {
	c := d.control
	return DiskCounts{Reads: c.Reads.Load(), Writes: c.Writes.Load(), Flushes: c.Flushes.Load(), ReadBytes: c.ReadBytes.Load()}
}

// unblock lets the processes that wait for the disk continue.
func (d *SlowDisk) unblock() {
	d.Limit(DiskLimits{})
	d.Resume()
}

// Close unmounts the disk. Files that are still open on it return I/O errors.
func (d *SlowDisk) Close() error {
	d.unblock()
	defer d.server.Kill()
	var errs []error
	for _, path := range []string{d.dir, slowfile.Served(d.image)} {
		// EINVAL means that nothing is mounted there.
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			errs = append(errs, fmt.Errorf("unmount %s: %w", path, err))
		}
	}
	return errors.Join(errs...)
}

// SlowDisk returns the file system that holds n's data directory and databases, or nil if Options.Slow is not set.
func (c *Cluster) SlowDisk(n *Node) *SlowDisk { return c.slow[n.Name] }
