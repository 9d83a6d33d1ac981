package replay

import (
	"errors"
	"os"
)

// TempDir returns the directory for copies of a database: TMPDIR, or else /var/tmp, because /tmp may be in memory.
func TempDir() string {
	if os.Getenv("TMPDIR") == "" {
		if f, err := NewTempFile("/var/tmp"); err == nil && f.Close() == nil {
			return "/var/tmp"
		}
	}
	return os.TempDir()
}

// TempFile is a temporary file. Where the OS allows, it has no name, so that a killed process leaves nothing behind.
type TempFile struct {
	*os.File
	named bool
}

// NewTempFile creates a TempFile in dir.
func NewTempFile(dir string) (TempFile, error) {
	f, err := os.CreateTemp(dir, "lsnode-replay-")
	if err != nil {
		return TempFile{}, err
	}
	return TempFile{f, os.Remove(f.Name()) != nil}, nil
}

// Close closes and removes the file.
func (f TempFile) Close() error {
	err := f.File.Close()
	if f.named {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	return err
}
