//go:build linux

// Package ondisk finds data that exists only in the page cache although an fsync has succeeded.
//
// If Linux cannot write a page, it reports the error once and keeps the page cached as clean. A process that starts later
// reads the data, and its fsyncs succeed, but a power failure destroys the page. On ext4, even writing the page again
// does not help if its block was new: the extent stays marked as unwritten, and reads as zeros. Linux 7.3 shows such
// an extent as a delayed allocation instead.
//
// Other processes may write to a file during a check. A file system that does not support a check passes it.
package ondisk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

const (
	blockSize = 4096 // satisfies the alignment rules of direct I/O
	chunkSize = 1 << 20
	// confirmations is how often a block must differ, because a concurrent write can make it differ once.
	confirmations = 5
)

// Differs reports whether the disk and the page cache disagree about f, from an offset to its end. It opens and closes a
// second descriptor, so this process must hold no POSIX lock on the file.
func Differs(f *os.File, from int64) (bool, error) {
	info, err := f.Stat()
	if err != nil || info.Size() <= from {
		return false, err
	}
	direct, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	differs := false
	if err == nil {
		defer unix.Close(direct)
		differs, err = compare(f, direct, from/blockSize*blockSize, info.Size())
	}
	if errors.Is(err, unix.EIO) { // a direct read fails at a block whose allocation is still delayed
		if lost, _ := Unwritten(f); lost { // otherwise, the read's error is reported
			return true, nil
		}
	}
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return false, fmt.Errorf("compare %s with the disk: %w", f.Name(), err)
	}
	return differs, nil
}

func compare(f *os.File, direct int, from, to int64) (bool, error) {
	aligned, err := unix.Mmap(-1, 0, 2*chunkSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return false, err
	}
	defer unix.Munmap(aligned)
	c := comparison{f, direct, aligned[:chunkSize], aligned[chunkSize:]}
	for ; from < to; from += chunkSize {
		size := min(chunkSize, (to-from+blockSize-1)/blockSize*blockSize)
		suspects, err := c.differingBlocks(from, size)
		if err != nil {
			return false, err
		}
		for _, block := range suspects {
			if differs, err := c.confirm(block); differs || err != nil {
				return differs, err
			}
		}
	}
	return false, nil
}

// comparison reads one file through the page cache and past it.
type comparison struct {
	file         *os.File
	direct       int
	cached, disk []byte
}

// differingBlocks returns the offsets of the blocks that differ in a range. A direct read first writes the dirty pages.
func (c comparison) differingBlocks(from, size int64) (offsets []int64, err error) {
	inCache, err := c.file.ReadAt(c.cached[:size], from)
	if err != nil && err != io.EOF {
		return nil, err
	}
	onDisk, err := unix.Pread(c.direct, c.disk[:size], from)
	for err == unix.EINTR {
		onDisk, err = unix.Pread(c.direct, c.disk[:size], from)
	}
	for at, n := 0, min(inCache, onDisk); at < n; at += blockSize {
		if end := min(at+blockSize, n); !bytes.Equal(c.cached[at:end], c.disk[at:end]) {
			offsets = append(offsets, from+int64(at))
		}
	}
	return offsets, err
}

// confirm reports whether a block keeps differing while its content on the disk stays the same.
func (c comparison) confirm(block int64) (bool, error) {
	var previous []byte
	for range confirmations {
		differing, err := c.differingBlocks(block, blockSize)
		if err != nil || len(differing) == 0 || previous != nil && !bytes.Equal(previous, c.disk[:blockSize]) {
			return false, err
		}
		previous = bytes.Clone(c.disk[:blockSize])
	}
	return true, nil
}

// WriteFailed reports whether a write of f has failed since the last fsync of this descriptor. It starts no write. It
// consumes the error, so call it only before closing f.
func WriteFailed(f *os.File) bool {
	err := unix.SyncFileRange(int(f.Fd()), 0, 1, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
	return err == unix.EIO || err == unix.ENOSPC
}
