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
		fmt.Errorf("find out whether %s is in use: %w: move it away by hand, with its -wal and -shm, once nothing has it open",
			f.Name(), errors.ErrUnsupported)
}
