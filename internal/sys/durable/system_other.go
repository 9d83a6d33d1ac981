//go:build !linux

package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// renameNoReplace is unsupported here, so Place falls back to a hard link.
func renameNoReplace(string, string) error { return errors.ErrUnsupported }

// BeginSync does nothing on this platform; the final fsync writes everything.
func BeginSync(*os.File, int64, int64) {}

// WriteThrough writes b at offset. On this platform it does not start writeback early.
func WriteThrough(f *os.File, b []byte, offset int64) error {
	_, err := f.WriteAt(b, offset)
	return err
}

func owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

// Inode returns 0, meaning unknown, on this platform.
func Inode(fs.FileInfo) uint64 { return 0 }

// Flock returns an error that wraps [errors.ErrUnsupported], because it is implemented only on Linux.
func Flock(f *os.File, _ bool) (bool, error) {
	return false, fmt.Errorf("lock %s: %w: requires Linux", f.Name(), errors.ErrUnsupported)
}
