//go:build linux

package sqlitefile

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// These constants are the offsets of SQLite's lock bytes in the -shm file.
const (
	LockWrite      = 120 // held by the single writer
	LockCheckpoint = 121 // held by the single checkpointer
	LockRecover    = 122 // held while the index is rebuilt
	lockRead0      = 123
	LockDMS        = 128 // "dead man switch": SQLite holds a shared lock on it while using the -shm file
)

// LockRead returns the offset of read lock i (0 to 4) in the -shm file. Readers that hold lock 0 ignore the
// WAL. Readers that hold another lock use the WAL, and checkpoints do not go beyond the frame in that lock's
// read mark.
func LockRead(i int) int64 { return lockRead0 + int64(i) }

// TryLock acquires an open file description (OFD) lock on n bytes starting at the given offset. It returns
// false if there is a conflicting lock; users of the same *os.File never conflict. A lock that shm already
// holds on the range is upgraded or downgraded.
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

// TryLockMain acquires all of SQLite's lock bytes in the database file exclusively, as an open file description
// (OFD) lock. It returns false if any reader or writer, in any journal mode, holds one of them. Closing the
// file releases the lock.
func TryLockMain(main *os.File) (bool, error) {
	const pendingReservedShared = 1 + 1 + 510
	return TryLock(main, pendingByte, pendingReservedShared, true)
}

// Unlock releases the locks that shm holds on n bytes starting at off. It is not an error if there are
// none.
func Unlock(shm *os.File, off, n int64) error {
	lk := unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart, Start: off, Len: n}
	if err := fcntl(shm, unix.F_OFD_SETLK, lk); err != nil {
		return fmt.Errorf("unlock byte %d of %s: %w", off, shm.Name(), err)
	}
	return nil
}

// Holder reports whether the byte at off is locked, and by which process. Locks held through the open file
// shm itself are not reported. pid is -1 for an OFD lock, such as lsnode's own.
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
