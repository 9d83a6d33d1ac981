package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// Place renames a finished file to path without overwriting. The built argument is the file's current name. If
// path exists, the error wraps [fs.ErrExist]. Place does not sync the directory.
//
// On file systems without RENAME_NOREPLACE, such as NFS and many FUSE file systems, Place creates a hard link
// and then removes the old name. A crash in between leaves both names, and the old one can safely be removed.
func Place(built, path string) error {
	err := renameNoReplace(built, path)
	if !NoFlags(err) {
		return wrapPlaceError(path, err)
	}
	// Ignore the error if the link exists anyway. NFS can report a failure when the link succeeded but the
	// server's response was lost.
	if err := os.Link(built, path); err != nil && !sameFile(built, path) {
		return wrapPlaceError(path, err)
	}
	return os.Remove(built)
}

func wrapPlaceError(path string, err error) error {
	if err != nil {
		return fmt.Errorf("move file to %s: %w", path, err)
	}
	return nil
}

// NoFlags reports whether err means that the file system or kernel does not support the flags passed to
// renameat2.
func NoFlags(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

func sameFile(one, other string) bool {
	a, err := os.Lstat(one)
	if err != nil {
		return false
	}
	b, err := os.Lstat(other)
	return err == nil && os.SameFile(a, b)
}

// TakeOver copies the owner, group and permissions of an old file to its replacement f, so that users keep
// their access. Only root can change the owner. If changing the owner is denied, TakeOver still tries to set
// the group. Neither denial is an error.
func TakeOver(f *os.File, old fs.FileInfo) error {
	if uid, gid, ok := owner(old); ok {
		err := f.Chown(uid, gid)
		if chownDenied(err) {
			err = f.Chown(-1, gid)
		}
		if err != nil && !chownDenied(err) {
			return fmt.Errorf("preserve the owner of %s: %w", old.Name(), err)
		}
	}
	if err := f.Chmod(old.Mode().Perm()); err != nil {
		return fmt.Errorf("preserve the mode of %s: %w", old.Name(), err)
	}
	return nil
}

// chownDenied reports whether chown failed because the process lacks permission, the ID is not mapped in
// its user namespace, or the file system does not support it.
func chownDenied(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}
