//go:build !linux

package sqlitefile

import (
	"errors"
	"fmt"
	"os"
)

// Offsets of the lock bytes in the -shm file that a restore tests to find out whether a database is in use.
const (
	LockWrite = 120
	LockDMS   = 128
)

// TryLock always fails on this platform, because it requires Linux's OFD locks.
func TryLock(f *os.File, _, _ int64, _ bool) (bool, error) {
	return false,
		fmt.Errorf("check whether %s is in use: %w; move it and its -wal and -shm files manually when no process has it open",
			f.Name(), errors.ErrUnsupported)
}
