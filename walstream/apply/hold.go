package apply

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Hold takes the place of a copy that is still to be made with an empty database that is
// read-only to SQLite: an application that starts before would make one of its own there. It
// does nothing where a file is already. [Create] puts the copy in its place.
func Hold(path string, mode os.FileMode) error {
	return hold(path, func(f *os.File) error { return f.Chmod(cmp.Or(mode, defaultMode)) })
}

// defaultMode is that of copies.
const defaultMode os.FileMode = 0o644

// HoldLike is [Hold] for a copy that takes the place of an application's file: it gets the
// owner, group and mode of that, unless [CreateOptions] say others.
func HoldLike(path string, old os.FileInfo) error {
	return hold(path, func(f *os.File) error { return durable.TakeOver(f, old) })
}

func hold(path string, own func(*os.File) error) error {
	for _, suffix := range []string{"-wal", "-journal"} { // what is left of a database is not ours
		if _, err := os.Lstat(path + suffix); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	f, err := os.CreateTemp(filepath.Dir(path), leftoverPrefix+filepath.Base(path)+"-*")
	if err != nil {
		return fmt.Errorf("hold the place of copy %s: %w", path, err)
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
		return fmt.Errorf("hold the place of copy %s: %w", path, err)
	}
	return nil
}

// Held tells whether what is at a path is what [Hold] put there.
func Held(path string) bool {
	st, err := os.Lstat(path)
	if err != nil || !st.Mode().IsRegular() || st.Size() != sqlitefile.MinPageSize {
		return false
	}
	text, err := os.ReadFile(path)
	return err == nil && bytes.Equal(text, sqlitefile.ReadonlyPage())
}

// GiveBack lets applications make a database where [Hold] keeps them from it.
func GiveBack(path string) error {
	if !Held(path) {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("give the place %s back: %w", path, err)
	}
	if err := errors.Join(durable.Remove(path), outdate(f), f.Close()); err != nil {
		return fmt.Errorf("give the place %s back: %w", path, err)
	}
	return nil
}

// outdate has whoever reads a file that held a place be told that it is no database, so that
// he opens the path again. The file has no name any more.
func outdate(f *os.File) error {
	_, err := f.WriteAt(make([]byte, sqlitefile.MinPageSize), 0)
	return err
}

// replaceHeld puts a file that was built in the place that was held for it.
func replaceHeld(name, path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("take the place that was held: %w", err)
	}
	err = os.Rename(name, path)
	if err == nil {
		err = outdate(f)
	}
	return errors.Join(err, f.Close())
}
