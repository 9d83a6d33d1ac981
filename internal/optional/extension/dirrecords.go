package extension

import (
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// recordPrefix starts the name of a record's extended attribute. It must match unserved.c.
const recordPrefix = "user.lsnode.unserved."

// writeRecord stores a path's mark in an extended attribute of its directory, unless that record is already correct. The
// value is the directory's inode number, which is the same under another mount point, but differs in a copy.
func writeRecord(path string) error {
	dir, attribute := filepath.Dir(path), recordPrefix+filepath.Base(path)
	var info unix.Stat_t
	if err := unix.Stat(dir, &info); err != nil {
		return err
	}
	inode := strconv.FormatUint(info.Ino, 10)
	value := make([]byte, len(inode))
	if n, err := unix.Getxattr(dir, attribute, value); err == nil && string(value[:n]) == inode {
		return nil
	}
	return unix.Setxattr(dir, attribute, []byte(inode), 0)
}

// removeRecord removes a path's record. It ignores errors, because usually there is no record.
func removeRecord(path string) {
	_ = unix.Removexattr(filepath.Dir(path), recordPrefix+filepath.Base(path))
}

// removeCoveringRecords removes each record that covers a file, given its absolute path without symbolic links.
func removeCoveringRecords(file string) {
	removeRecord(file)
	removeRecord(filepath.Join(filepath.Dir(file), tenants))
	for dir := filepath.Dir(file); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		removeRecord(filepath.Join(dir, nestedTenants))
	}
}
