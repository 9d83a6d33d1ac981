package space

import (
	"errors"

	"golang.org/x/sys/unix"
)

func available(path string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(path, &st)
	if err == nil && st.Blocks == 0 { // ramfs and some FUSE file systems report no size
		err = errors.ErrUnsupported
	}
	return int64(st.Bavail) * int64(st.Frsize), err
}
