//go:build !linux

package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// renameNew has Place go on by a second name.
func renameNew(string, string) error { return errors.ErrUnsupported }

// BeginSync does nothing: the sync in the end does it all.
func BeginSync(*os.File, int64, int64) {}

// WriteThrough is an ordinary write.
func WriteThrough(f *os.File, b []byte, offset int64) error {
	_, err := f.WriteAt(b, offset)
	return err
}

func owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

// Inode returns 0: it is not known.
func Inode(fs.FileInfo) uint64 { return 0 }

// Flock fails: the lock is used on Linux only.
func Flock(f *os.File, _ bool) (bool, error) {
	return false, fmt.Errorf("lock %s: %w: this takes Linux", f.Name(), errors.ErrUnsupported)
}
