package fencesignal

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const supported = true

// offset is the locked byte. It differs from the bytes that lsnode.so locks; see MARK_OFFSET in reopen.c.
const offset = 1819504244

// Raise sets the signal on a -wal file that is open for writing. The signal ends when that file is closed.
//
// The lock is exclusive, so that a process that can only read the database cannot imitate it.
func Raise(wal *os.File) error { return setLock(wal, unix.F_WRLCK) }

// Lower removes the signal that [Raise] has set on the same file, if there is one.
func Lower(wal *os.File) error { return setLock(wal, unix.F_UNLCK) }

func setLock(wal *os.File, kind int16) error {
	if err := unix.FcntlFlock(wal.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: offset, Len: 1}); err != nil {
		return fmt.Errorf("change the fence signal on %s: %w", wal.Name(), err)
	}
	return nil
}

func isLocked(wal *os.File) bool {
	lock := unix.Flock_t{Type: unix.F_RDLCK, Start: offset, Len: 1}
	return unix.FcntlFlock(wal.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type == unix.F_WRLCK
}
