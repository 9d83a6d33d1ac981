// Package atomicfile replaces a file by renaming a temporary file, so that readers see the old or the new
// content. It does not fsync; package durable does.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// TempPattern matches the names of the temporary files, which a crash can leave behind.
const TempPattern = ".*.tmp"

// WriteFile is like [os.WriteFile], but atomic, and ignores the umask.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	return Write(path, perm, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// Write creates or replaces the file at path with the content that fill writes. On error, the old file remains.
func Write(path string, perm fs.FileMode, fill func(*os.File) error) error {
	temp, err := Temp(path, perm, fill)
	if err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	return nil
}

// Temp is the first half of [Write]: it creates the temporary file next to path, and returns its name.
func Temp(path string, perm fs.FileMode, fill func(*os.File) error) (name string, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+TempPattern)
	if err != nil {
		return "", err
	}
	if err = f.Chmod(perm); err == nil {
		err = fill(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

// Clean removes the temporary files for path that crashes left behind. No write to path may be in progress.
func Clean(path string) error {
	dir, prefix := filepath.Dir(path), "."+filepath.Base(path)+"."
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		// Match only .BASE.DIGITS.tmp, so that the temporary files of other paths are left alone.
		rest, ok := strings.CutPrefix(e.Name(), prefix)
		if !ok || strings.TrimLeft(rest, "0123456789") != ".tmp" {
			continue
		}
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}
