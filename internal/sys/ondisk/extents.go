//go:build linux

package ondisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The kernel's FIEMAP interface.
const (
	ioctlFiemap     = 0xc020660b
	fiemapSync      = 0x1
	extentDelayed   = 0x4
	extentUnwritten = 0x800
)

type fiemap struct {
	start, length           int64
	flags, mapped, count, _ uint32
	extents                 [64]extent
}

type extent struct {
	start, _, length, _, _ int64
	flags, _, _, _         uint32
}

// isEmptyOnDisk reports whether no write to the extent has reached the disk yet.
func (e extent) isEmptyOnDisk() bool { return e.flags&(extentDelayed|extentUnwritten) != 0 }

// Unwritten reports whether f has cached data in blocks that ext4 or XFS has reserved but never written. Unlike
// [Differs], it misses failed overwrites, but it reads no data from the disk and opens no descriptor.
func Unwritten(f *os.File) (bool, error) {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC {
		return false, nil
	}
	info, err := f.Stat()
	if err != nil {
		return false, err
	}
	for from := int64(0); from < info.Size(); {
		extents, err := mapExtents(f, from, info.Size()-from, 0)
		if len(extents) == 0 {
			return false, err
		}
		for _, e := range extents {
			if from = e.start + e.length; !e.isEmptyOnDisk() {
				continue
			}
			if hides, err := hidesData(f, e.start, min(from, info.Size())); hides || err != nil {
				return hides, err
			}
		}
	}
	return false, nil
}

// hidesData reports whether a range has cached data whose extent stays empty after the dirty pages are written.
func hidesData(f *os.File, from, to int64) (bool, error) {
	block := make([]byte, blockSize)
	for found := 0; from < to; {
		n, err := f.ReadAt(block, from)
		if err != nil && err != io.EOF {
			return false, err
		}
		var extents []extent
		if zeros := n - len(bytes.TrimLeft(block[:n], "\x00")); zeros < n {
			if extents, err = mapExtents(f, from+int64(zeros), 1, fiemapSync); err != nil {
				return false, err
			}
		}
		if len(extents) == 0 || !extents[0].isEmptyOnDisk() {
			from, found = from+blockSize, 0
		} else if found++; found == confirmations {
			return true, nil
		}
	}
	return false, nil
}

// mapExtents returns the first extents that overlap a range.
func mapExtents(f *os.File, start, length int64, flags uint32) ([]extent, error) {
	m := &fiemap{start: start, length: length, flags: flags}
	m.count = uint32(len(m.extents))
	switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(m))); {
	case errno == 0:
		return m.extents[:m.mapped], nil
	case errors.Is(errno, errors.ErrUnsupported), errno == unix.ENOTTY, errno == unix.EPERM, errno == unix.EACCES:
		return nil, nil
	default:
		return nil, fmt.Errorf("list the extents of %s: %w", f.Name(), errno)
	}
}
