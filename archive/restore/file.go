package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/fileaccess"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var (
	// ErrExists means that a non-empty file already exists at the target path, or that a -wal, -shm or -journal file
	// exists next to it.
	ErrExists = errors.New("a file already exists at the output path")
	// ErrInUse means that the database to be replaced is open in SQLite or lsnode.
	ErrInUse = errors.New("the database is open in another process")
)

// FileOptions configures [File].
type FileOptions struct {
	Options
	// Force replaces an existing database, along with its -wal, -shm and -journal files.
	Force bool
}

// leftoverPrefix is the name prefix of the temporary file of a restore.
const leftoverPrefix = ".lsnode-restore-"

// The File function restores a database to path. It writes and syncs a temporary file, and then renames it
// atomically and durably.
//
// An existing database at path normally stays in place until the rename. If it has a -wal, -shm or -journal
// file, a forced restore deletes it and those files just before the rename.
//
// The new file inherits the mode of the file it replaces and, where permitted, its owner and group. If file
// locks are supported, temporary files of killed restores to the same path are removed.
//
// Errors wrap [ErrExists] or [ErrInUse], or come from [Write] or the file system.
func File(ctx context.Context, st store.Store, p *Plan, path string, o FileOptions) (result Result, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("restore to %s: %w", path, err)
		}
	}()
	if path, err = realPath(path); err != nil {
		return Result{}, err
	}
	old, err := lockExisting(path, o.Force)
	if err != nil {
		return Result{}, err
	}
	if err := errors.Join(old.close(), removeLeftovers(path)); err != nil {
		return Result{}, err
	}
	f, err := createTemp(path)
	if err != nil {
		return Result{}, err
	}
	placed := false
	defer func() {
		if !placed {
			err = errors.Join(err, os.Remove(f.Name()))
		}
		if closed := f.Close(); !errors.Is(closed, fs.ErrClosed) {
			err = errors.Join(err, closed)
		}
	}()
	if result, err = Write(ctx, st, p, f, o.Options); err != nil {
		return Result{}, err
	}
	// Set the size explicitly. Write skips SQLite's unused lock-byte page, so the file would be too short if
	// that is the last page.
	if err := f.Truncate(int64(result.Pages) * int64(result.PageSize)); err != nil {
		return Result{}, err
	}
	if err := f.Sync(); err != nil {
		return Result{}, err
	}
	if placed, err = renameIntoPlace(f, path, o.Force); err != nil {
		return Result{}, err
	}
	return result, nil
}

// realPath returns the absolute path with symbolic links resolved, so that a restore replaces the database and
// not a link to it. The file need not exist.
func realPath(path string) (string, error) {
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return filepath.Abs(symlink.Target(path))
	}
	if err != nil {
		return "", err
	}
	return filepath.Abs(real)
}

// renameIntoPlace renames f to path and syncs the directory. The placed result reports whether the rename
// happened, even if there is an error.
func renameIntoPlace(f *os.File, path string, force bool) (placed bool, err error) {
	old, err := lockExisting(path, force)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, old.close()) }()
	model, err := fileaccess.Model(path, 0, fileaccess.PrivateMode)
	if err != nil {
		return false, err
	}
	if err := durable.TakeOver(f, model); err != nil {
		return false, err
	}
	if err := old.removeWithSidecars(path); err != nil {
		return false, err
	}
	if runtime.GOOS == "windows" { // Windows cannot rename an open file
		if err := f.Close(); err != nil {
			return false, err
		}
	}
	rename := durable.Place
	if force || old.empty {
		rename = os.Rename
	}
	err = rename(f.Name(), path)
	if errors.Is(err, fs.ErrExist) {
		return false, fmt.Errorf("%w: %s", ErrExists, path)
	}
	if err != nil {
		return false, err
	}
	if old.empty {
		// SQLite deletes the WAL of an empty database, and a connection to the old file would find the new file's WAL.
		err = old.main.Truncate(sqlitefile.MinPageSize)
	}
	return true, errors.Join(err, durable.SyncDir(filepath.Dir(path)))
}

// createTemp creates the temporary file for a restore to path. If file locks are supported, the file stays
// locked while it is open. The lock distinguishes it from a file that a killed restore left behind.
func createTemp(path string) (*os.File, error) {
	for {
		f, err := os.CreateTemp(filepath.Dir(path), leftoverPrefix+filepath.Base(path)+"-*")
		if err != nil {
			return nil, err
		}
		if _, err := durable.Flock(f, true); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
		// Concurrent restores delete temporary files that are not locked. If that happened to ours before we
		// locked it, create another.
		if _, err := os.Lstat(f.Name()); err == nil {
			return f, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, errors.Join(err, f.Close())
		}
		if err := f.Close(); err != nil {
			return nil, err
		}
	}
}

// removeLeftovers cleans up after earlier restores to path. A restore that is killed leaves its temporary file
// behind, and removeLeftovers deletes such files. It deletes nothing if file locks are not supported.
func removeLeftovers(path string) error {
	dir := filepath.Dir(path)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		random, ok := strings.CutPrefix(e.Name(), leftoverPrefix+filepath.Base(path)+"-")
		if !ok || strings.Trim(random, "0123456789") != "" || !e.Type().IsRegular() {
			continue
		}
		if err := removeLeftover(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("remove leftover file: %w", err)
		}
	}
	return nil
}

func removeLeftover(name string) (err error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	switch locked, err := durable.Flock(f, false); {
	case errors.Is(err, errors.ErrUnsupported):
		return nil // The file system has no locks, so keep the file: another restore may still be writing it.
	case err != nil:
		return err
	case !locked:
		// Another restore holds the lock and is still writing this temporary file.
		return nil
	}
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
