//go:build linux

package sqlitefile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// The lock bytes in the -shm file.
const (
	LockWrite      = 120 // the one writer
	LockCheckpoint = 121 // the one checkpointer
	LockRecover    = 122 // the index is being rebuilt
	lockRead0      = 123
	LockDMS        = 128 // shared by all who have the -shm open ("dead man switch")
)

// LockRead returns the byte of read lock i, 0 to 4. Readers of lock 0 ignore
// the WAL; those of the others read up to the mark of the same number.
func LockRead(i int) int64 { return lockRead0 + int64(i) }

// TryLock takes an OFD lock on n bytes from off, or returns false if somebody
// else (not another user of the same *os.File) has one that conflicts. A lock
// that shm has there already is replaced: shared by exclusive or the reverse.
func TryLock(shm *os.File, off, n int64, exclusive bool) (bool, error) {
	err := fcntl(shm, unix.F_OFD_SETLK, flock(off, n, exclusive))
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return false, nil
	}
	return false, fmt.Errorf("lock byte %d of %s: %w", off, shm.Name(), err)
}

// TryLockMain takes all of SQLite's locks on a database file itself, exclusively,
// as OFD locks, or returns false if somebody has one of them: whoever reads or
// writes, in any journal mode. They end when main is closed.
func TryLockMain(main *os.File) (bool, error) {
	const pendingReservedShared = 1 + 1 + 510
	return TryLock(main, pendingByte, pendingReservedShared, true)
}

// Unlock gives up what shm has locked in n bytes from off. It is no error if
// that is nothing.
func Unlock(shm *os.File, off, n int64) error {
	lk := unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart, Start: off, Len: n}
	if err := fcntl(shm, unix.F_OFD_SETLK, lk); err != nil {
		return fmt.Errorf("unlock byte %d of %s: %w", off, shm.Name(), err)
	}
	return nil
}

// Holder tells whether somebody else holds a lock on the byte at off, and which
// process: -1 if it is an OFD lock, as lsnode's own are.
func Holder(shm *os.File, off int64) (pid int, held bool, err error) {
	lk := flock(off, 1, true)
	if err := unix.FcntlFlock(shm.Fd(), unix.F_OFD_GETLK, &lk); err != nil {
		return 0, false, fmt.Errorf("find holder of byte %d of %s: %w", off, shm.Name(), err)
	}
	return int(lk.Pid), lk.Type != unix.F_UNLCK, nil
}

func flock(off, n int64, exclusive bool) unix.Flock_t {
	lk := unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart, Start: off, Len: n}
	if exclusive {
		lk.Type = unix.F_WRLCK
	}
	return lk
}

func fcntl(f *os.File, cmd int, lk unix.Flock_t) error {
	return unix.FcntlFlock(f.Fd(), cmd, &lk)
}
