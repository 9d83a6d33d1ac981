// Package durable provides file operations that survive a power loss. [WriteFile] and the functions based on it
// are also atomic: a crash at any moment leaves either the complete old content or the complete new content.
//
//	write DIR/.NAME.RANDOM.tmp ──▶ fsync it ──▶ rename to DIR/NAME ──▶ fsync DIR
//
// Creating, renaming or removing a file is durable only after its directory has been synced.
package durable

import (
	"errors"
	"fmt"
	"os"
	"runtime"
)

// SyncDir makes the entries of a directory durable. It does nothing on Windows, which cannot sync a
// directory.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}
