package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/atomicfile"
)

// Write creates or truncates a file, writes data, and fsyncs the file. It is not atomic and does not sync
// the directory.
func Write(path string, data []byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.Write(data); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return f.Sync()
}

// Replace atomically and durably creates or replaces the file at path, with permissions 0600. See
// [WriteFile].
func Replace(path string, data []byte) error { return WriteFile(path, data, 0o600) }

// WriteFile atomically creates or replaces the file at path with the given permissions. On success both the
// content and the directory entry are durable. On error the old content remains, unless only the final sync
// of the directory failed, in which case the file may have either content. Calls for the same path must not
// run concurrently.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	err := atomicfile.Clean(path)
	if err == nil {
		err = atomicfile.Write(path, perm, synced(data))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// CreateFile is like [WriteFile], but if the file exists, it leaves it unchanged and returns an error that
// wraps [fs.ErrExist].
func CreateFile(path string, data []byte, perm fs.FileMode) error {
	if err := atomicfile.Clean(path); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	temp, err := atomicfile.Temp(path, perm, synced(data))
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	// Unlike a rename, a link fails if the target exists.
	err = errors.Join(os.Link(temp, path), os.Remove(temp))
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// synced returns a function that writes data to a file and fsyncs it.
func synced(data []byte) func(*os.File) error {
	return func(f *os.File) error {
		if _, err := f.Write(data); err != nil {
			return err
		}
		return f.Sync()
	}
}

// MkdirAll creates dir and any missing parents with permissions 0700, making each durable before it creates
// the next.
func MkdirAll(dir string) error {
	info, err := os.Stat(dir)
	if err == nil {
		if !info.IsDir() {
			return fmt.Errorf("create directory %s: not a directory", dir)
		}
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	parent := filepath.Dir(dir)
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	return SyncDir(parent)
}

// Remove durably removes a file. A missing file is not an error.
func Remove(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return SyncDir(filepath.Dir(path))
}

// Nameless creates a temporary file in dir and unlinks it immediately, so that it disappears when it is
// closed or the process dies.
func Nameless(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".nameless-*")
	if err != nil {
		return nil, fmt.Errorf("create temporary file: %w", err)
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(fmt.Errorf("create temporary file: %w", err), f.Close())
	}
	return f, nil
}
