package sqlitedb

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/space"
)

// checkIndexWritable returns an error that wraps ENOSPC if a connection could crash the process. Even a reader writes
// to the mapped wal-index. Btrfs needs free space to overwrite a page, and raises SIGBUS inside SQLite if it has none.
func (db *DB) checkIndexWritable() error {
	var st unix.Statfs_t
	if unix.Fstatfs(int(db.shm.Fd()), &st) != nil || uint32(st.Type) != unix.BTRFS_SUPER_MAGIC {
		return nil
	}
	if err := space.Check(filepath.Dir(db.realPath), 0); err != nil {
		return err
	}
	// Btrfs can be full although it reports free space, so also cause the page fault in a way that returns an error.
	page, err := unix.Mmap(int(db.shm.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	if errors.Is(unix.Madvise(page, unix.MADV_POPULATE_WRITE), unix.EFAULT) { // Linux before 5.14 returns EINVAL
		// A truncated file faults too, but SQLite repairs that.
		if info, serr := db.shm.Stat(); serr == nil && info.Size() > 0 {
			err = unix.ENOSPC
		}
	}
	return errors.Join(err, unix.Munmap(page))
}
