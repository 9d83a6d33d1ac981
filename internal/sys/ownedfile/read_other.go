//go:build !linux

package ownedfile

import (
	"os"
	"path/filepath"
)

// Read returns the content of the named file in dir. No node runs on this system, so any file is accepted.
func Read(dir, name string) ([]byte, error) { return os.ReadFile(filepath.Join(dir, name)) }
