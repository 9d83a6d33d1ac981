package extension

import (
	"errors"
	"hash/fnv"
	"maps"
	"os"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// lockOffset returns the byte of a directory that stands for a file name or pattern. The range lies above the claims of
// package dbfile, and is so large that two names never share a byte in practice. It must match unserved.c.
func lockOffset(name string) int64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return 1<<61 | int64(h.Sum64()>>3)
}

// dirLocks holds read locks on one directory, one byte for each name. They belong to its open file description, so they
// also conflict with a test in the same process, and survive when that process closes another descriptor.
type dirLocks struct {
	path  string
	dir   *os.File // nil while the directory is not open
	names map[string]bool
}

// hold locks exactly the given names. If another directory has taken the path, the locks move there.
func (l *dirLocks) hold(names map[string]bool) error {
	if l.replaced() {
		l.close()
	}
	if l.dir == nil {
		dir, err := os.OpenFile(l.path, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		l.dir, l.names = dir, map[string]bool{}
	}
	maps.DeleteFunc(l.names, func(name string, _ bool) bool {
		return !names[name] && sqlitefile.Unlock(l.dir, lockOffset(name), 1) == nil
	})
	for name := range names {
		if l.names[name] {
			continue
		}
		// No write lock can be in the way, because a directory cannot be opened for writing.
		if _, err := sqlitefile.TryLock(l.dir, lockOffset(name), 1, false); err != nil {
			return err
		}
		l.names[name] = true
	}
	return nil
}

// replaced reports whether the path no longer leads to the open directory.
func (l *dirLocks) replaced() bool {
	if l.dir == nil {
		return false
	}
	now, err := os.Stat(l.path)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	held, err := l.dir.Stat()
	return err != nil || !os.SameFile(held, now)
}

// close releases all locks.
func (l *dirLocks) close() {
	if l.dir != nil {
		// A child that has been forked, but has not called exec yet, shares the description.
		_ = sqlitefile.Unlock(l.dir, 0, 0)
		_ = l.dir.Close() // The directory was only read.
		l.dir = nil
	}
}
