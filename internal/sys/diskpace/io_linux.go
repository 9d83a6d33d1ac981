package diskpace

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

func stat(f *os.File) (device uint64, size int64, ok bool) {
	var st unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &st)
	return uint64(st.Dev), st.Size, err == nil
}

// memoryLimit returns the host's memory in bytes, or the limit of this process's container if that is lower.
func memoryLimit() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // after an error, nothing fits
	total := int64(info.Totalram) * int64(info.Unit)
	text, _ := os.ReadFile("/sys/fs/cgroup/memory.max")
	if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
		return min(total, limit)
	}
	return total
}

// load reads a range into the page cache without any readahead, and waits for its last byte.
func load(f *os.File, at, n int64) {
	_ = unix.Fadvise(int(f.Fd()), at, n, unix.FADV_WILLNEED)
	_, _ = f.ReadAt(make([]byte, 1), at+n-1)
}

// store writes a range to the device without flushing the device's cache.
func store(f *os.File, at, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), at, n, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
}
