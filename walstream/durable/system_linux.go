package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// renameNew renames a file to a name that must be free.
func renameNew(built, path string) error {
	return unix.Renameat2(unix.AT_FDCWD, built, unix.AT_FDCWD, path, unix.RENAME_NOREPLACE)
}

// BeginSync has the kernel begin to write a part of a file to its disk, so that the sync in the end finds less to do.
// That one tells of errors too.
func BeginSync(f *os.File, offset, length int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE)
}

// WriteThrough writes a part of a large file, and has the kernel begin to write it to its disk at once. Where kernel
// and file system can, they use its memory again after that, and so neither find new memory nor push other files out.
func WriteThrough(f *os.File, b []byte, offset int64) error {
	n, err := unix.Pwritev2(int(f.Fd()), [][]byte{b}, offset, unix.RWF_DONTCACHE)
	if err == nil && n == len(b) {
		return nil
	}
	_, err = f.WriteAt(b, offset) // it tells what is wrong, unless that was the flag
	BeginSync(f, offset, int64(len(b)))
	return err
}

// owner returns whose a file is.
func owner(info fs.FileInfo) (uid, gid int, ok bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(st.Uid), int(st.Gid), true
}

// Inode returns the number that the file system gives a file, 0 if it is not known.
func Inode(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

// Flock locks a whole file against other openings of it, until it is closed or the process
// dies. Where another one has the lock it waits, or returns false. Where there is no such
// lock the error wraps [errors.ErrUnsupported].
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
