//go:build !linux

package sqlitefile

import (
	"errors"
	"fmt"
	"os"
)

// LockWrite and LockDMS are the offsets of the first and last of SQLite's lock bytes in the -shm file. A
// restore from the archive tries to lock that range to find out whether the database is in use.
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
