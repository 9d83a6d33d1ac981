// Package pathowner records which data directory's node uses a database path, so that a second node on the same host
// can find that directory while the first one is stopped.
//
// The record is an extended attribute of the database's directory. It therefore covers a database that does not exist
// yet, and outlasts the replacement of the file. It is only a hint: some file systems cannot store it, and the data
// directory may have been deleted since.
package pathowner

import (
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/symlink"
)

// locate returns the directory that holds a path's record, the attribute's name, and the start of its value. The value
// repeats the path, so that a copy of the directory has no owner.
func locate(path string) (dir, attribute, prefix string) {
	path, _ = filepath.Abs(path) // without a working directory, the path is unusable anyway
	dir, file := filepath.Split(symlink.Resolve(path))
	return dir, "user.lsnode.owner." + file, dir + "\x00"
}

// AllOf returns the path that stands for all databases in a directory.
func AllOf(dir string) string { return filepath.Join(dir, "*") }

// Set records that the node of dataDir uses a path. It ignores errors, because the record is only a hint.
func Set(path, dataDir string) {
	if dataDir, err := filepath.Abs(dataDir); err == nil && Get(path) != dataDir {
		dir, attribute, prefix := locate(path)
		_ = unix.Setxattr(dir, attribute, []byte(prefix+dataDir), 0)
	}
}

// Clear removes a path's record, if it can.
func Clear(path string) {
	dir, attribute, _ := locate(path)
	_ = unix.Removexattr(dir, attribute)
}

// Release removes the record that covers a database file: its own, or else that of the nearest watched directory. A node
// that still exists sets it again at its next start.
func Release(path string) {
	dir, _, _ := locate(path)
	for dir = filepath.Clean(dir); Get(path) == "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		path = AllOf(dir)
	}
	Clear(path)
}

// Get returns the data directory of the last node that used a path, or "" if none is recorded.
func Get(path string) string {
	dir, attribute, prefix := locate(path)
	value := make([]byte, 2*unix.PathMax)
	n, err := unix.Getxattr(dir, attribute, value)
	if err != nil {
		return ""
	}
	if dataDir, ok := strings.CutPrefix(string(value[:n]), prefix); ok {
		return dataDir
	}
	return ""
}
