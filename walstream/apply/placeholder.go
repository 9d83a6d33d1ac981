package apply

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// CreatePlaceholder creates a placeholder at the path of a future replica: an empty database that SQLite
// treats as read-only. Without it, an application that starts early would create its own database there.
// CreatePlaceholder does nothing if the path, its -wal file or its -journal file already exists. [Create]
// replaces the placeholder with the replica. A mode of 0 makes it private.
func CreatePlaceholder(path string, mode os.FileMode) error {
	return createPlaceholder(path, func(f *os.File) error { return setNewOwner(f, path, CreateOptions{DefaultMode: mode}) })
}

// CreatePlaceholderLike creates a read-only stand-in for a future replica, as [CreatePlaceholder] does. The
// stand-in gets the mode of the old file and, if permitted, its owner and group. By default, the replica later
// inherits these attributes.
func CreatePlaceholderLike(path string, old os.FileInfo) error {
	return createPlaceholder(path, func(f *os.File) error { return durable.TakeOver(f, old) })
}

func createPlaceholder(path string, own func(*os.File) error) error {
	// Create nothing if another database left a -wal or -journal file at this path. SQLite would take that file
	// to belong to the new database.
	for _, suffix := range []string{"-wal", "-journal"} {
		if _, err := os.Lstat(path + suffix); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix+filepath.Base(path)+"-*")
	if err != nil {
		return fmt.Errorf("create placeholder for replica %s: %w", path, err)
	}
	_, err = f.Write(sqlitefile.ReadonlyPage())
	err = errors.Join(err, own(f), f.Close())
	if err == nil {
		err = durable.Place(f.Name(), path)
	}
	if err != nil {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("create placeholder for replica %s: %w", path, err)
	}
	return nil
}

// IsPlaceholder reports whether the file at path is a placeholder: the empty read-only database that
// [CreatePlaceholder] creates.
func IsPlaceholder(path string) bool {
	st, err := os.Lstat(path)
	if err != nil || !st.Mode().IsRegular() || st.Size() != sqlitefile.MinPageSize {
		return false
	}
	f, err := retained.Open(path, os.O_RDONLY)
	if err != nil {
		return false
	}
	text := make([]byte, sqlitefile.MinPageSize+1)
	n, _ := f.ReadAt(text, 0) // a failed read does not match
	if !bytes.Equal(text[:n], sqlitefile.ReadonlyPage()) {
		retained.Keep(f, os.O_RDONLY) // a live database with small pages has this size until its first checkpoint
		return false
	}
	_ = f.Close() // a placeholder has no writers, so its locks protect nothing
	return true
}

// RemovePlaceholder removes the empty read-only database that [CreatePlaceholder] created at path, so that
// applications can create their own database there. It leaves any other file alone.
func RemovePlaceholder(path string) error {
	if !IsPlaceholder(path) {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("remove placeholder %s: %w", path, err)
	}
	if err := errors.Join(durable.Remove(path), invalidatePlaceholder(f), f.Close()); err != nil {
		return fmt.Errorf("remove placeholder %s: %w", path, err)
	}
	return nil
}

// invalidatePlaceholder zeroes f, the empty read-only database that reserved a replica's path and is now
// unlinked. Clients that still have f open then get a "not a database" error and must reopen the path.
func invalidatePlaceholder(f *os.File) error {
	_, err := f.WriteAt(make([]byte, sqlitefile.MinPageSize), 0)
	return err
}

// replacePlaceholder renames the finished replica from name to path, replacing the empty read-only database
// that reserved the path. It then zeroes the replaced file, so that clients that still have it open get an
// error.
func replacePlaceholder(name, path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("replace placeholder: %w", err)
	}
	err = os.Rename(name, path)
	if err == nil {
		err = invalidatePlaceholder(f)
	}
	return errors.Join(err, f.Close())
}
