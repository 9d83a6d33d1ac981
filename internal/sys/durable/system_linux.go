package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// renameNoReplace renames a file to path, and fails if path exists.
func renameNoReplace(built, path string) error {
	return unix.Renameat2(unix.AT_FDCWD, built, unix.AT_FDCWD, path, unix.RENAME_NOREPLACE)
}

// BeginSync starts writeback of a range of f, so that the caller's later fsync has less to do. It ignores
// errors, because the fsync reports failed writes.
func BeginSync(f *os.File, offset, length int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE)
}

// WriteThrough writes b at offset in a large file and starts writeback immediately. If the kernel and file
// system support RWF_DONTCACHE, the pages are then dropped from the page cache, so the write does not evict
// other files.
func WriteThrough(f *os.File, b []byte, offset int64) error {
	n, err := unix.Pwritev2(int(f.Fd()), [][]byte{b}, offset, unix.RWF_DONTCACHE)
	if err == nil && n == len(b) {
		return nil
	}
	// Fall back to a plain write, since RWF_DONTCACHE may be unsupported. A real I/O error occurs again here.
	_, err = f.WriteAt(b, offset)
	BeginSync(f, offset, int64(len(b)))
	return err
}

// owner returns the user and group IDs of a file.
func owner(info fs.FileInfo) (uid, gid int, ok bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(st.Uid), int(st.Gid), true
}

// Inode returns the inode number of a file, or 0 if it is unknown.
func Inode(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

// Flock takes an exclusive flock(2) lock on f, which lasts until f is closed or the process exits. If the file
// is already locked, Flock blocks when the wait argument is true, and otherwise returns false. On platforms
// other than Linux, it returns an error that wraps [errors.ErrUnsupported].
func Flock(f *os.File, wait bool) (bool, error) {
	how := unix.LOCK_EX
	if !wait {
		how |= unix.LOCK_NB
	}
	for {
		err := unix.Flock(int(f.Fd()), how)
		switch {
		case err == nil:
			return true, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EWOULDBLOCK):
			return false, nil
		default:
			return false, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
	}
}
