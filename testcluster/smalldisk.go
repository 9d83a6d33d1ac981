package testcluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// SmallDisk is a size-limited tmpfs for disk-full tests. A test can fill it while processes are using it. It
// requires root.
type SmallDisk struct{ dir string }

// NewSmallDisk mounts an empty tmpfs of size bytes at dir, creating dir if necessary.
func NewSmallDisk(dir string, size int64) (*SmallDisk, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make small disk: %w", err)
	}
	return &SmallDisk{dir}, runTool("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d,mode=0755", size), "tmpfs", dir)
}

func (d *SmallDisk) ballast() string { return filepath.Join(d.dir, "ballast") }

// Fill uses up the disk's free space, leaving about the given number of bytes free.
func (d *SmallDisk) Fill(leave int64) (err error) {
	f, err := os.OpenFile(d.ballast(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("fill %s: %w", d.dir, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	block := make([]byte, 64<<10)
	for err == nil {
		_, err = f.Write(block)
	}
	if !errors.Is(err, unix.ENOSPC) {
		return fmt.Errorf("fill %s: %w", d.dir, err)
	}
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("fill %s: %w", d.dir, err)
	}
	return f.Truncate(max(0, info.Size()-leave))
}

// Free releases the space that Fill used.
func (d *SmallDisk) Free() error {
	if err := os.Remove(d.ballast()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("free %s: %w", d.dir, err)
	}
	return nil
}

// Resize changes the disk's size. It fails if more than that is in use.
func (d *SmallDisk) Resize(size int64) error {
	return runTool("mount", "-o", fmt.Sprintf("remount,size=%d", size), d.dir)
}

// Shrink reduces the disk's size to a megabyte more than is in use, so that Fill takes little memory.
func (d *SmallDisk) Shrink() error {
	var s unix.Statfs_t
	if err := unix.Statfs(d.dir, &s); err != nil {
		return fmt.Errorf("shrink %s: %w", d.dir, err)
	}
	return d.Resize(int64(s.Blocks-s.Bfree)*int64(s.Bsize) + 1<<20)
}

// Close unmounts the disk, discarding its contents.
func (d *SmallDisk) Close() error { return runTool("umount", "--lazy", d.dir) }
