package quarantine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// Find returns the entry with the given ID or unique ID prefix.
func (q Dir) Find(id string) (Entry, error) {
	entries, err := q.List()
	var found []Entry
	for _, e := range entries {
		if e.ID == id {
			return e, nil
		}
		if id != "" && strings.HasPrefix(e.ID, id) {
			found = append(found, e)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return Entry{}, errors.Join(fmt.Errorf("quarantine entry %q not found in %s", id, q.Path), err)
	}
	return Entry{}, fmt.Errorf("quarantine entry %q is ambiguous: %d entries have this prefix; specify more of the ID", id,
		len(found))
}

// Copy returns the path of an entry's database copy, which is a plain SQLite file in rollback journal mode
// that the node does not keep open.
func (q Dir) Copy(entry Entry) string { return filepath.Join(q.Path, entry.ID, entry.File) }

// errExists means that an export would overwrite an existing file.
var errExists = errors.New("the file already exists; pass --force to overwrite it")

// Export atomically and durably writes an entry's database to path as an ordinary SQLite file. It replaces
// an existing file only if force is set. It always fails if path has a WAL or journal file next to it,
// because SQLite would apply that file to the new database.
func (q Dir) Export(entry Entry, path string, force bool) (err error) {
	for _, suffix := range []string{"-wal", "-journal"} {
		if _, err := os.Lstat(path + suffix); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(fmt.Errorf("export %s: %s exists, and SQLite would treat it as part of the new database", entry.ID,
				path+suffix), err)
		}
	}
	if _, err := os.Lstat(path); err == nil && !force {
		return fmt.Errorf("export %s to %s: %w", entry.ID, path, errExists)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("export %s to %s: %w", entry.ID, path, err)
		}
	}()
	tmp, err := copyToTemp(q.Copy(entry), path)
	if err != nil {
		return err
	}
	rename := durable.Place
	if force {
		rename = os.Rename
	}
	if err := rename(tmp, path); err != nil {
		if errors.Is(err, fs.ErrExist) {
			err = errExists
		}
		return errors.Join(err, os.Remove(tmp))
	}
	return durable.SyncDir(filepath.Dir(path))
}

// copyToTemp copies the file named by from to a temporary file in the directory of path, and fsyncs the copy
// but not the directory. No SQLite connection in this process may have the source open, because closing the
// source would release that connection's POSIX locks.
func copyToTemp(from, path string) (tmp string, err error) {
	in, err := os.Open(from)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	out, err := os.CreateTemp(filepath.Dir(path), ".lsnode-export-*")
	if err != nil {
		return "", err
	}
	defer func() {
		if err = errors.Join(err, out.Close()); err != nil {
			err = errors.Join(err, os.Remove(out.Name()))
		}
	}()
	if _, err := io.Copy(out, in); err != nil {
		return "", err
	}
	if old, err := os.Stat(path); err == nil { // preserve the owner and mode of the file being replaced
		if err := durable.TakeOver(out, old); err != nil {
			return "", err
		}
	}
	return out.Name(), out.Sync()
}

// Drop permanently removes an entry. After a crash, the entry is either intact or gone.
func (q Dir) Drop(entry Entry) error {
	dropped := filepath.Join(q.Path, ".dropped-"+entry.ID)
	if err := os.Rename(filepath.Join(q.Path, entry.ID), dropped); err != nil {
		return fmt.Errorf("drop quarantine entry %s: %w", entry.ID, err)
	}
	if err := durable.SyncDir(q.Path); err != nil {
		return err
	}
	if err := os.RemoveAll(dropped); err != nil {
		return fmt.Errorf("drop quarantine entry %s: %w", entry.ID, err)
	}
	return nil
}

// Sweep removes partially written and partially dropped entries left behind by crashes. It must not run
// concurrently with [Dir.Keep].
func (q Dir) Sweep() error {
	dirs, err := os.ReadDir(q.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, d := range dirs {
		if strings.HasPrefix(d.Name(), ".partial-") || strings.HasPrefix(d.Name(), ".dropped-") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(q.Path, d.Name())))
		}
	}
	return err
}
