package main

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster"
)

// deviceSize is the size of a disk that belongs to one measured database.
const deviceSize = 1000 * mega

// mountDevice mounts a new disk without limits as the named directory of the running part.
func (b *bench) mountDevice(name string) (*testcluster.SlowDisk, error) {
	return testcluster.NewSlowDisk(b.apps, b.partPath(name+".img"), b.partPath(name), deviceSize)
}

// deviceWritten writes a disk's dirty data, and returns the bytes that its block device has received so far, including the
// file system's journal.
//
// A process's write_bytes cannot replace this counter. The kernel charges a whole folio of the page cache when one of its
// blocks becomes dirty, and charges only the first of the processes that write to it.
func deviceWritten(disk *testcluster.SlowDisk) (float64, error) {
	if err := disk.Sync(); err != nil {
		return 0, err
	}
	var s unix.Stat_t
	if err := unix.Stat(disk.Dir(), &s); err != nil {
		return 0, fmt.Errorf("find the device of %s: %w", disk.Dir(), err)
	}
	const sectorsWritten, sectorSize = 6, 512
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(s.Dev), unix.Minor(s.Dev))
	fields := strings.Fields(read(path))
	if len(fields) <= sectorsWritten {
		return 0, fmt.Errorf("read the written sectors: %s is missing or incomplete", path)
	}
	sectors, err := strconv.ParseFloat(fields[sectorsWritten], 64)
	return sectors * sectorSize, err
}
