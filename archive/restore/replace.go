package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// sidecarSuffixes are the suffixes of the files that SQLite creates next to a database.
var sidecarSuffixes = [...]string{"-wal", "-shm", "-journal"}

// The byte range of SQLite's pending, reserved and shared locks on the database file. A connection to a
// WAL-mode database locks part of this range from its first read until it closes. Source: SQLite's os.h.
const (
	mainLockOffset = 0x40000000
	mainLockLength = 512
)

// existingFiles represents the files that already exist at a restore's output path. The database and its -shm
// file stay locked until the close method is called, so that SQLite cannot start using them.
type existingFiles struct {
	main, shm *os.File // nil if the file does not exist
	sidecars  []string // which of "-wal", "-shm" and "-journal" exist next to the database
	empty     bool     // the database file exists and has no content
}

// lockExisting locks the database at path and its -shm file, if they exist. If force is false, a non-empty
// database or a -wal, -shm or -journal file is an error. If force is true, they must be regular files, and the
// database must not be in use.
func lockExisting(path string, force bool) (_ *existingFiles, err error) {
	s := &existingFiles{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	for _, suffix := range append([]string{""}, sidecarSuffixes[:]...) {
		info, err := os.Lstat(path + suffix)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return s, err
		case suffix == "" && info.Mode().IsRegular() && info.Size() == 0: // opening a missing database creates such a file
		case !force:
			return s, fmt.Errorf("%w: %s", ErrExists, path+suffix)
		case !info.Mode().IsRegular():
			return s, fmt.Errorf("%w: %s is not a regular file", ErrExists, path+suffix)
		}
		if suffix != "" {
			s.sidecars = append(s.sidecars, suffix)
		}
	}
	if s.main, err = lock(path, mainLockOffset, mainLockLength); err != nil {
		return s, err
	}
	if s.main != nil {
		info, err := s.main.Stat()
		if err != nil {
			return s, err
		}
		if s.empty = info.Size() == 0; !s.empty && !force {
			return s, fmt.Errorf("%w: %s", ErrExists, path)
		}
	}
	s.shm, err = lock(path+"-shm", sqlitefile.LockWrite, sqlitefile.LockDMS-sqlitefile.LockWrite+1)
	return s, err
}

// lock opens a file and locks a byte range of it. It returns a nil file if the file does not exist.
func lock(path string, off, n int64) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	ok, err := sqlitefile.TryLock(f, off, n, true)
	if err == nil && !ok {
		err = fmt.Errorf("%w: %s is locked; stop the processes that use it first", ErrInUse, path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// removeWithSidecars prepares path for a restored database, which the caller then renames into place. SQLite
// would apply leftover -wal, -shm and -journal files to the new database and corrupt it. If any of these
// sidecar files exist, removeWithSidecars deletes them along with the old database. The database goes first, so
// that it is never seen without them.
func (s *existingFiles) removeWithSidecars(path string) error {
	if len(s.sidecars) == 0 {
		return nil
	}
	for _, suffix := range append([]string{""}, s.sidecars...) {
		if err := os.Remove(path + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if suffix == "" {
			if err := durable.SyncDir(filepath.Dir(path)); err != nil {
				return err
			}
		}
	}
	return durable.SyncDir(filepath.Dir(path))
}

func (s *existingFiles) close() (err error) {
	for _, f := range []*os.File{s.main, s.shm} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
