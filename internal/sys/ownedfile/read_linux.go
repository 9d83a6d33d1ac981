package ownedfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxSize limits how much of a file root reads.
const maxSize = 1 << 20

// Read returns the content of the named file in dir. Root accepts only a regular file. If it is a symbolic link or one of several
// hard links, the directory's owner must own it or be able to read it. For any other, the error wraps [ErrForeign].
func Read(dir, name string) ([]byte, error) {
	path := filepath.Join(dir, name)
	if os.Geteuid() != 0 {
		return os.ReadFile(path)
	}
	fd, err := open(filepath.Dir(path), name)
	if link, ok := errors.AsType[foreignLink](err); ok {
		if text, err := readAs(link.dirOwner, path); err == nil {
			return text, nil
		}
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxSize))
}

// foreignLink is the [ErrForeign] of a link to another user's file, such as a secret that only root may change.
type foreignLink struct{ dirOwner uint32 }

func (foreignLink) Error() string { return ErrForeign.Error() }
func (foreignLink) Unwrap() error { return ErrForeign }

// open judges the directory and the file by their descriptors, because their paths can change at any time.
func open(dir, name string) (fd int, err error) {
	dirFD, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(dirFD)
	var directory, file unix.Stat_t
	if err := unix.Fstat(dirFD, &directory); err != nil {
		return -1, err
	}
	// Even opening a device can have effects.
	if unix.Fstatat(dirFD, name, &file, 0) == nil && !isRegular(file) {
		return -1, ErrForeign
	}
	const flags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC
	fd, err = unix.Openat(dirFD, name, flags|unix.O_NOFOLLOW, 0)
	isSymlink := err == unix.ELOOP
	if isSymlink {
		fd, err = unix.Openat(dirFD, name, flags, 0)
	}
	if err != nil {
		return -1, err
	}
	if err = unix.Fstat(fd, &file); err == nil {
		// A file has no link at all if the node has just replaced it.
		isLink := isSymlink || file.Nlink > 1
		if trusted := file.Uid == directory.Uid || !isLink; trusted && isRegular(file) {
			return fd, nil
		}
		err = foreignLink{directory.Uid}
	}
	_ = unix.Close(fd) // nothing was written
	return -1, err
}

func isRegular(file unix.Stat_t) bool { return file.Mode&unix.S_IFMT == unix.S_IFREG }
